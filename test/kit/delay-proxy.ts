import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'

/** A rate-limited proxy stops reading while its queue is this many ms long, like a router with a large buffer. */
const MAX_QUEUE_MS = 500

/** A local TCP proxy that adds `ms` of delay in each direction, and carries at most `bytesPerSecond` in each. */
export async function delayProxy(
  port: number,
  ms: number | (() => number),
  bytesPerSecond: number | (() => number) = Number.POSITIVE_INFINITY
): Promise<{ port: number } & Disposable> {
  const sockets = new Set<Socket>()
  const carry = (from: Socket, to: Socket): void => {
    /** An entry without bytes closes the connection. */
    const queue: { due: number; bytes: Buffer | undefined }[] = []
    let busyUntil = 0
    const deliver = (): void => {
      const now = performance.now()
      while (queue[0] !== undefined && queue[0].due <= now) {
        const { bytes } = queue.shift()!
        if (bytes === undefined) to.destroySoon()
        else to.write(bytes)
      }
      if (busyUntil - now < MAX_QUEUE_MS) from.resume()
      if (queue[0] !== undefined) setTimeout(deliver, queue[0].due - now)
    }
    const add = (bytes?: Buffer): void => {
      const now = performance.now()
      const rate = typeof bytesPerSecond === 'number' ? bytesPerSecond : bytesPerSecond()
      busyUntil = Math.max(busyUntil, now) + (1_000 * (bytes?.length ?? 0)) / rate
      if (busyUntil - now >= MAX_QUEUE_MS) from.pause()
      const due = busyUntil + (typeof ms === 'number' ? ms : ms())
      if (queue.push({ due, bytes }) === 1) setTimeout(deliver, due - now)
    }
    from.setNoDelay(true)
    from.on('data', add)
    from.on('close', () => add())
    from.on('error', () => {})
    sockets.add(from)
  }
  const server = createServer((near) => {
    const far = connect(port, '127.0.0.1')
    carry(near, far)
    carry(far, near)
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return {
    port: (server.address() as AddressInfo).port,
    [Symbol.dispose]: () => {
      server.close()
      for (const socket of sockets) socket.destroy()
    }
  }
}
