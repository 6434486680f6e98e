import type { DatagramSocket, Datagrams } from '../../src/base/ports.ts'
import { assemble } from '../../src/node/assemble.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import type { Node } from '../../src/node/node.ts'
import { World } from '../../src/testing/world.ts'

type To = Parameters<DatagramSocket['send']>[1]

/** Intercepts a datagram. Call `pass` to deliver one. */
export type Interceptor = (bytes: Uint8Array, pass: (bytes: Uint8Array) => void, to: To) => void

const pass: Interceptor = (bytes, pass) => pass(bytes)

/** Two simulated nodes whose datagrams, but not streams, can be intercepted. */
export class InterceptedPair {
  readonly world = new World()
  readonly nodes: Node[] = []
  meddle: Interceptor = pass
  /** The apparent source address of a datagram. */
  seemsFrom: (source: To) => To = (source) => source

  static async create(): Promise<InterceptedPair> {
    const it = new InterceptedPair()
    for (const label of ['a', 'b']) await it.#add(label)
    await it.run(Promise.all(it.nodes.map((node) => node.ready({ peers: 1 }))))
    return it
  }

  async #add(name: string): Promise<void> {
    const place = await this.world.place(name)
    const bootstrap = this.#addresses
    this.#addresses.push(place.address)
    const transports = { datagram: { listen: '0.0.0.0:4002' } }
    const config = resolveConfig({ name, bootstrap: [...bootstrap], transports })
    this.nodes.push(await this.run(assemble(config, { ...place, datagrams: this.#between(place.datagrams) })))
  }

  readonly #addresses: string[] = []

  #between(inner: Datagrams): Datagrams {
    return {
      bind: async (at) => {
        const socket = await inner.bind(at)
        const send = socket.send.bind(socket)
        socket.send = (bytes, to) => this.meddle(bytes, (some) => send(some, to), to)
        const seemsFrom = (source: To): To => this.seemsFrom(source)
        return {
          local: socket.local,
          largest: socket.largest,
          send: socket.send,
          close: () => socket.close(),
          get onDatagram() {
            return socket.onDatagram
          },
          set onDatagram(take: DatagramSocket['onDatagram']) {
            socket.onDatagram = (bytes, from) => take(bytes, seemsFrom(from))
          }
        }
      }
    }
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.world.time.run(promise, 60_000)
  }

  /** Advances the clock. */
  advance(ms: number): Promise<void> {
    return this.world.time.advance(ms)
  }

  async stop(): Promise<void> {
    await this.run(Promise.all(this.nodes.map((node) => node.stop({ drain: false }))))
  }
}
