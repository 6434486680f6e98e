import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'

export interface Router extends Disposable {
  /** The target's multiaddr by way of the router. */
  readonly address: string
  /** Stops carrying the open connections. The dialling side gets a reset unless `silent` is set. */
  forget(options?: { silent: boolean }): void
}

/** A TCP proxy to a loopback multiaddr, which can forget its connections as a NAT router does when it restarts. */
export async function routerTo(target: string): Promise<Router> {
  const port = Number(/\/tcp\/(\d+)/.exec(target)![1])
  const sockets: Socket[] = []
  const carried: [Socket, Socket][] = []
  const server = createServer({ noDelay: true }, (inside) => {
    const outside = connect({ host: '127.0.0.1', port, noDelay: true })
    for (const socket of [inside, outside]) sockets.push(socket.on('error', () => {}))
    carried.push([inside, outside])
    inside.pipe(outside).pipe(inside)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    address: target.replace(`/tcp/${port}`, `/tcp/${(server.address() as AddressInfo).port}`),
    forget(options) {
      for (const [inside, outside] of carried.splice(0)) {
        for (const socket of [inside, outside]) socket.unpipe()
        if (!options?.silent) inside.resetAndDestroy()
      }
    },
    [Symbol.dispose]() {
      server.close()
      for (const socket of sockets) socket.destroy()
    }
  }
}
