import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'

export interface Router extends Disposable {
  /** The target's multiaddr by way of the router. */
  readonly address: string
  /** While set, new connections are accepted and stay silent for good. */
  isDown: boolean
  /** The one-way delay of new connections, in ms. */
  delay: number
  /** The connections so far, and the silent ones that are still open. */
  accepted: number
  hanging: number
  /** Stops carrying the open connections. The dialling side gets a reset unless `silent` is set. */
  forget(options?: { silent: boolean }): void
}

/** A TCP proxy to a loopback multiaddr, which can forget its connections as a NAT router does when it restarts. */
export async function routerTo(target: string, listenPort = 0): Promise<Router> {
  const port = Number(/\/tcp\/(\d+)/.exec(target)![1])
  const sockets: Socket[] = []
  const carried: [Socket, Socket][] = []
  const server = createServer({ noDelay: true }, (inside) => {
    router.accepted++
    if (router.isDown) {
      router.hanging++
      inside.on('error', () => {}).on('close', () => router.hanging--)
      sockets.push(inside.resume())
      return
    }
    const outside = connect({ host: '127.0.0.1', port, noDelay: true })
    for (const socket of [inside, outside]) sockets.push(socket.on('error', () => {}))
    carried.push([inside, outside])
    if (router.delay === 0) inside.pipe(outside).pipe(inside)
    else {
      inside.on('data', (bytes) => setTimeout(() => outside.write(bytes), router.delay))
      outside.on('data', (bytes) => setTimeout(() => inside.write(bytes), router.delay))
    }
  })
  await once(server.listen(listenPort, '127.0.0.1'), 'listening')
  const router: Router = {
    isDown: false,
    delay: 0,
    accepted: 0,
    hanging: 0,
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
  return router
}
