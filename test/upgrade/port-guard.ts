import { type AddressInfo, Server, Socket } from 'node:net'

/**
 * Confines the TCP connections of this process to the ports that it opens from now on. A fixture contains the ports of
 * its recording, which other programs may be using.
 */
export class PortGuard implements Disposable {
  /** The port that stands for a recorded one. */
  readonly redirects = new Map<number, number>()
  /** The ports of the connections that were prevented. */
  readonly refused: number[] = []
  readonly #listen = Server.prototype.listen
  readonly #connect = Socket.prototype.connect

  constructor() {
    const [listen, connect, { redirects, refused }] = [this.#listen, this.#connect, this]
    const opened = new Set<number>()
    Server.prototype.listen = function (this: Server, ...args: unknown[]) {
      this.once('listening', () => opened.add((this.address() as AddressInfo | null)?.port ?? 0))
      return Reflect.apply(listen, this, args)
    }
    Socket.prototype.connect = function (this: Socket, ...args: unknown[]) {
      // `net.connect()` passes its arguments as one array.
      const [options] = args.flat() as [{ port?: number }]
      if (options.port === undefined) return Reflect.apply(connect, this, args)
      options.port = redirects.get(Number(options.port)) ?? Number(options.port)
      if (opened.has(options.port)) return Reflect.apply(connect, this, args)
      refused.push(options.port)
      return this.destroy(Object.assign(new Error('The port belongs to a recording.'), { code: 'ECONNREFUSED' }))
    }
  }

  [Symbol.dispose](): void {
    Server.prototype.listen = this.#listen
    Socket.prototype.connect = this.#connect
  }
}
