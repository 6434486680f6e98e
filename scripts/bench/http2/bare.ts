import { once } from 'node:events'
import { createSecureServer, type ServerHttp2Stream } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { authority, LOOPBACK } from '../../../test/kit/certificates.ts'
import type { Contender } from '../harness/types.ts'
import { client, noteBulk } from './client.ts'

const WINDOW = 2 ** 20
const HEADERS = {
  'ce-specversion': '1.0',
  'ce-source': 'phoenix://12D3KooWRawPbxPtP1eZaJpumGnyWX2DcUyd3RQnydr3eAto4Az7/sink',
  'ce-type': 'bench.reply',
  'content-type': 'application/json'
}

/** Baseline: a plain `node:http2` JSON server with the same response headers as the gateway. */
export const bareHttp2: Contender = {
  async receive(job, tally) {
    const trust = await authority()
    const server = createSecureServer({ ...(await trust.issue(LOOPBACK)), settings: { initialWindowSize: WINDOW } })
    const answer = (stream: ServerHttp2Stream, id: string, value: unknown): void => {
      const own = { 'ce-id': id, 'ce-time': new Date().toISOString() }
      stream.respond({ ':status': 200, ...HEADERS, ...own })
      stream.end(JSON.stringify(value))
    }
    server.on('session', (session) => session.setLocalWindowSize(4 * WINDOW))
    server.on('stream', (stream, headers) => {
      if (headers[':path']!.endsWith('/streams')) {
        let bytes = 0
        stream.on('data', (chunk) => (bytes += chunk.length))
        stream.on('end', () => answer(stream, 'bulk', noteBulk(bytes, job, tally)))
        return
      }
      const chunks: Buffer[] = []
      stream.on('data', (chunk: Buffer) => chunks.push(chunk))
      stream.on('end', () => {
        const value = JSON.parse(Buffer.concat(chunks).toString())
        tally.sent(value.id, Buffer.from(value.data, 'base64'))
        answer(stream, value.id, value)
      })
    })
    server.listen(0, '127.0.0.1')
    await once(server, 'listening')
    const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
    return { address: JSON.stringify({ url, ca: trust.ca }), close: async () => void server.close() }
  },
  connect: client
}
