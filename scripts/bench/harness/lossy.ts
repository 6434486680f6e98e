/** A network namespace whose loopback interface drops a fraction of all packets. */

import { execFileSync } from 'node:child_process'

const PROGRAM = 'ip'

/** `fork` options that start a process in a network namespace. */
export interface NetworkLocation {
  readonly execPath: string
  readonly execArgv: readonly string[]
}

export class LossyLoopback implements Disposable {
  readonly #name: string

  constructor(loss: number) {
    this.#name = `bench-${process.pid}-${lossy++}`
    ip('netns', 'add', this.#name)
    ip('-n', this.#name, 'link', 'set', 'lo', 'up')
    const drop = `numgen random mod 1000 < ${Math.round(loss * 1_000)} drop`
    const rules = `add table inet loss; add chain inet loss in { type filter hook input priority 0; }; add rule inet loss in ${drop}`
    ip('netns', 'exec', this.#name, 'nft', rules)
  }

  get whereabouts(): NetworkLocation {
    return { execPath: PROGRAM, execArgv: ['netns', 'exec', this.#name, process.execPath] }
  }

  [Symbol.dispose](): void {
    ip('netns', 'del', this.#name)
  }
}

let lossy = 0

/** Explains why this machine cannot simulate packet loss, or returns undefined if it can. */
export function missingForLoss(): string | undefined {
  try {
    new LossyLoopback(0.5)[Symbol.dispose]()
    return undefined
  } catch {
    return 'network namespaces with nftables'
  }
}

function ip(...command: string[]): void {
  execFileSync(PROGRAM, command, { stdio: 'ignore' })
}
