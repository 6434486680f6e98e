/** A child process that answers calls. */

import { type ChildProcess, fork } from 'node:child_process'
import { bundled } from '../../../test/kit/bundled.ts'
import type { Answer, Call } from './calls.ts'
import type { NetworkLocation } from './lossy.ts'

/** Default timeout per call, in ms. */
const DEADLINE = 120_000
/** Time allowed for a clean exit, in ms. */
const GRACE = 1_000

export class Forked<Calls> {
  readonly #child: ChildProcess
  readonly #deadline: number
  #lastId = 0

  /** `deadline` is the timeout per call, in ms. `where` defaults to this process's command line. */
  constructor(entry: URL, deadline = DEADLINE, where?: Partial<NetworkLocation>) {
    this.#deadline = deadline
    this.#child = fork(bundled(entry), {
      serialization: 'advanced',
      execPath: where?.execPath ?? process.execPath,
      ...(where?.execArgv && { execArgv: [...where.execArgv] }),
      stdio: ['ignore', 'inherit', 'inherit', 'ipc']
    })
    this.#child.setMaxListeners(0)
  }

  /** Sets whether the child keeps the parent's event loop alive. */
  hold(holds: boolean): void {
    const [child, channel] = [this.#child, this.#child.channel]
    if (holds) {
      child.ref()
      channel?.ref()
    } else {
      child.unref()
      channel?.unref()
    }
  }

  get pid(): number {
    return this.#child.pid!
  }

  /** Kills the process abruptly. Unlike a power failure, this preserves the kernel's page cache. */
  async kill(): Promise<void> {
    const exited = new Promise((resolve) => this.#child.once('exit', resolve))
    this.#child.kill('SIGKILL')
    await exited
  }

  /** A proxy that exposes the child's calls as methods. */
  get calls(): Calls {
    return new Proxy(
      {},
      {
        get:
          (_, name) =>
          (...args: unknown[]) =>
            this.#call(String(name), args)
      }
    ) as Calls
  }

  #call(name: string, args: unknown[]): Promise<unknown> {
    const child = this.#child
    const deadline = this.#deadline
    const id = ++this.#lastId
    return new Promise((resolve, reject) => {
      const settle = (fn: () => void) => {
        clearTimeout(timer)
        child.off('message', onAnswer)
        child.off('exit', onExit)
        fn()
      }
      const onAnswer = (answer: Answer) => {
        if (answer.id !== id) return
        settle(() => ('error' in answer ? reject(new Error(`${name}: ${answer.error}`)) : resolve(answer.value)))
      }
      const onExit = (code: number | null) => settle(() => reject(new Error(`${name}: the process ended with ${code}`)))
      const timer = setTimeout(() => settle(() => reject(new Error(`${name}: no answer in ${deadline} ms`))), deadline)
      child.on('message', onAnswer)
      child.once('exit', onExit)
      child.send({ id, name, args } satisfies Call, (error) => error && settle(() => reject(error)))
    })
  }

  /** Disconnects the child so that it cleans up and exits, and kills it after one second. */
  end(): void {
    const child = this.#child
    if (child.exitCode !== null || child.signalCode !== null) return
    const timer = setTimeout(() => child.kill('SIGKILL'), GRACE)
    child.once('exit', () => clearTimeout(timer))
    if (child.connected) child.disconnect()
  }
}
