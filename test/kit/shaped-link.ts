/**
 * Two network namespaces joined by a link with adjustable delay and loss. It uses `wirefilter`, which needs no `netem`
 * in the kernel and adds about 0.1 ms.
 */

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Namespaces } from './namespaces.ts'
import { until } from './until.ts'

export interface Shape {
  /** The one-way delay in ms. */
  delay?: number
  /** The packet loss ratio in each direction, in [0, 1). */
  loss?: number
}

const MIDDLE = 'middle'

export class ShapedLink implements AsyncDisposable {
  readonly #spaces = new Namespaces()
  readonly #processes: ChildProcess[] = []
  #folder = ''

  static async create(): Promise<ShapedLink> {
    const link = new ShapedLink()
    try {
      await link.#create()
      return link
    } catch (error) {
      await link[Symbol.asyncDispose]()
      throw error
    }
  }

  namespace(host: 0 | 1): string {
    return this.#spaces.nameOf(host)
  }

  address(host: 0 | 1): string {
    return `10.8.0.${host + 1}`
  }

  /** Changes the link's conditions. */
  async shape({ delay = 0, loss = 0 }: Shape): Promise<void> {
    await this.#command(`delay ${delay}`)
    await this.#command(`loss ${loss * 100}`)
  }

  /** Drops this ratio of the TCP packets in each direction, and no others, until the result is disposed. Needs `nft`. */
  async loseTcp(ratio: number): Promise<AsyncDisposable> {
    const onBoth = async (commands: string): Promise<void> => {
      for (const host of [0, 1]) await this.#spaces.nft(host, commands)
    }
    const drop = `meta l4proto tcp numgen random mod 1000 < ${Math.round(ratio * 1000)} drop`
    await onBoth(`table inet loss { chain input { type filter hook input priority 0; ${drop}; }; }`)
    return { [Symbol.asyncDispose]: () => onBoth('delete table inet loss') }
  }

  /** The filter takes one command each time it reads. */
  async #command(command: string): Promise<void> {
    const console = connect(join(this.#folder, 'filter'))
    let output = ''
    console.setEncoding('utf8').on('data', (text) => (output += text))
    await until('the prompt', () => output.endsWith('$ '))
    console.write(`${command}\n`)
    await until(`an answer to ${command}`, () => /1000 Success[\s\S]*\$ $/.test(output))
    console.destroy()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const process of this.#processes.splice(0)) {
      if (process.exitCode !== null || process.signalCode !== null) continue
      process.kill()
      await once(process, 'exit')
    }
    await this.#spaces[Symbol.asyncDispose]()
    if (this.#folder !== '') await rm(this.#folder, { recursive: true, force: true })
  }

  async #create(): Promise<void> {
    const spaces = this.#spaces
    this.#folder = await mkdtemp(join(tmpdir(), 'phoenix-link-'))
    await spaces.add(MIDDLE)
    for (const host of [0, 1] as const) {
      await spaces.add(host)
      await spaces.ip(MIDDLE, `link add bridge${host} type bridge`)
      await spaces.ip(MIDDLE, `link set bridge${host} up`)
      await spaces.ip(MIDDLE, `link add port${host} type veth peer name eth0 netns ${this.namespace(host)}`)
      await spaces.ip(MIDDLE, `tuntap add dev tap${host} mode tap`)
      for (const port of [`port${host}`, `tap${host}`]) {
        await spaces.ip(MIDDLE, `link set ${port} master bridge${host} up`)
      }
      await spaces.ip(host, `addr add ${this.address(host)}/24 dev eth0`)
      await spaces.ip(host, 'link set eth0 up')
    }
    const hub = join(this.#folder, 'hub')
    this.#run('vde_switch', '--hub', '--tap', 'tap0', '--sock', hub)
    await until('the hub', () => answers(join(hub, 'ctl')))
    this.#run('wirefilter', '-v', `${hub}:tap://tap1`, '-M', join(this.#folder, 'filter'), '-d', '0')
    await until('the filter', () => answers(join(this.#folder, 'filter')))
  }

  /** Keep standard input open, because both processes exit when it closes. */
  #run(...command: string[]): void {
    const inside = ['netns', 'exec', this.#spaces.nameOf(MIDDLE), ...command]
    this.#processes.push(spawn('ip', inside, { stdio: ['pipe', 'ignore', 'ignore'] }))
  }
}

function answers(socket: string): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = connect(socket, () => resolve(true))
    probe.on('error', () => resolve(false))
    probe.on('connect', () => probe.destroy())
  })
}
