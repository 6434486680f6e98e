/** Two network namespaces joined by a link with adjustable delay and loss. */

import { connect } from 'node:net'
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
  #filter = ''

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
    const console = connect(this.#filter)
    let output = ''
    console.setEncoding('utf8').on('data', (text) => (output += text))
    await until('the prompt', () => output.endsWith('$ '))
    console.write(`${command}\n`)
    await until(`an answer to ${command}`, () => /1000 Success[\s\S]*\$ $/.test(output))
    console.destroy()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#spaces[Symbol.asyncDispose]()
  }

  async #create(): Promise<void> {
    const spaces = this.#spaces
    await spaces.addSwitch(MIDDLE)
    for (const host of [0, 1] as const) {
      await spaces.add(host)
      await spaces.plug(host, 'eth0', `${this.address(host)}/24`, MIDDLE)
    }
    this.#filter = await spaces.delay(0, 'eth0', MIDDLE, 0)
  }
}
