import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'

/** A round-robin HTTP proxy. It retries nothing: a backend that fails gives 502, or breaks the response. */
export async function roundRobin(...backends: string[]) {
  const served = new Map<string, number>()
  let turn = 0
  const server = createServer((incoming, outgoing) => {
    const backend = backends[turn++ % backends.length]!
    const headers = { ...incoming.headers, 'x-forwarded-host': incoming.headers.host!, connection: 'close' }
    served.set(backend, (served.get(backend) ?? 0) + 1)
    const forwarded = request(backend + incoming.url, { method: incoming.method, headers }, (response) => {
      outgoing.writeHead(response.statusCode!, response.headers).flushHeaders()
      response.on('error', () => outgoing.destroy()).pipe(outgoing)
    })
    forwarded.on('error', () => (outgoing.headersSent ? outgoing.destroy() : outgoing.writeHead(502).end()))
    outgoing.on('close', () => forwarded.destroy())
    incoming.pipe(forwarded)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    /** Change it to add or remove a backend. */
    backends,
    served,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections()
      await new Promise((resolve) => server.close(resolve))
    }
  }
}
