import { once } from 'node:events'
import { createServer, type IncomingMessage, request, type Server, type ServerResponse } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import type { Duplex } from 'node:stream'
import { finished } from 'node:stream/promises'

const BAD_GATEWAY = 'HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\nconnection: close\r\n\r\n'

/**
 * A round-robin HTTP proxy. It retries nothing: a backend that fails gives 502, or breaks the response.
 * `url` passes upgrades on. `urlWithoutUpgrades` drops their headers, as nginx does by default.
 */
export async function roundRobin(...backends: string[]) {
  const served = new Map<string, number>()
  const sending = new Set<Promise<unknown>>()
  const tunnels = new Map<Duplex, string>()
  const upgraded = new WeakSet<Duplex>()
  let turn = 0

  function nextBackend(): string {
    const backend = backends[turn++ % backends.length]!
    served.set(backend, (served.get(backend) ?? 0) + 1)
    return backend
  }

  function forward(incoming: IncomingMessage, outgoing: ServerResponse): void {
    const { upgrade: _, ...given } = incoming.headers
    const headers = { ...given, 'x-forwarded-host': given.host!, connection: 'close' }
    const forwarded = request(nextBackend() + incoming.url, { method: incoming.method, headers }, (response) => {
      outgoing.writeHead(response.statusCode!, response.headers).flushHeaders()
      response.on('error', () => outgoing.destroy()).pipe(outgoing)
    })
    forwarded.on('error', () => (outgoing.headersSent ? outgoing.destroy() : outgoing.writeHead(502).end()))
    outgoing.on('close', () => forwarded.destroy())
    const sent = finished(forwarded, { readable: false }).catch(() => {})
    sending.add(sent)
    void sent.then(() => sending.delete(sent))
    incoming.pipe(forwarded)
  }

  /** A backend that refuses the upgrade answers through the tunnel too. */
  function tunnel(incoming: IncomingMessage, client: Duplex, head: Buffer): void {
    const backend = nextBackend()
    const { hostname, port } = new URL(backend)
    const server = connect({ host: hostname, port: Number(port), noDelay: true })
    const headers = Object.entries({ ...incoming.headers, 'x-forwarded-host': incoming.headers.host })
    const lines = [`${incoming.method} ${incoming.url} HTTP/1.1`, ...headers.map((header) => header.join(': '))]
    server.write(Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), head]))
    tunnels.set(client, backend)
    server.once('data', (chunk) => String(chunk).startsWith('HTTP/1.1 101') && upgraded.add(client))
    server.on('error', () => (server.bytesRead > 0 ? client.destroy() : client.end(BAD_GATEWAY)))
    client.on('error', () => {})
    client.on('close', () => {
      tunnels.delete(client)
      server.destroy()
    })
    client.pipe(server).pipe(client)
  }

  const servers = [createServer(forward).on('upgrade', tunnel), createServer(forward)] as const
  return {
    url: await listen(servers[0]),
    urlWithoutUpgrades: await listen(servers[1]),
    /** The number of requests that each backend has got. An upgrade counts as one. */
    served,
    /** The backend of each upgraded connection that is open. */
    channels: (): string[] => [...tunnels].flatMap(([client, backend]) => (upgraded.has(client) ? [backend] : [])),
    add: (backend: string) => void backends.push(backend),
    /** Resolves once the backend has been sent its last request. Its responses may still be open. */
    async remove(backend: string) {
      backends.splice(backends.indexOf(backend), 1)
      await Promise.all(sending)
    },
    async [Symbol.asyncDispose]() {
      for (const client of tunnels.keys()) client.destroy()
      for (const server of servers) server.closeAllConnections()
      await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))))
    }
  }
}

async function listen(server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}
