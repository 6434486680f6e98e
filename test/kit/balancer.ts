import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { finished } from 'node:stream/promises'

/** A round-robin HTTP proxy. It retries nothing: a backend that fails gives 502, or breaks the response. */
export async function roundRobin(...backends: string[]) {
  const served = new Map<string, number>()
  const sending = new Set<Promise<unknown>>()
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
    const sent = finished(forwarded, { readable: false }).catch(() => {})
    sending.add(sent)
    void sent.then(() => sending.delete(sent))
    incoming.pipe(forwarded)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    served,
    add: (backend: string) => void backends.push(backend),
    /** Resolves once the backend has been sent its last request. Its responses may still be open. */
    async remove(backend: string) {
      backends.splice(backends.indexOf(backend), 1)
      await Promise.all(sending)
    },
    async [Symbol.asyncDispose]() {
      server.closeAllConnections()
      await new Promise((resolve) => server.close(resolve))
    }
  }
}
