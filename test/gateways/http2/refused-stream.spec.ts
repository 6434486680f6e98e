import assert from 'node:assert/strict'
import { once } from 'node:events'
import { constants, createSecureServer } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { createNode } from '../../../src/index.ts'
import { authority, LOOPBACK } from '../../kit/certificates.ts'
import { needs } from '../../kit/programs.ts'

needs('openssl').describe('a request whose HTTP/2 stream is reset', () => {
  for (const [title, code, resets, expected] of [
    ['is sent again if the server has refused it', constants.NGHTTP2_REFUSED_STREAM, 1, ['answered', 2]],
    ['is sent again only once', constants.NGHTTP2_REFUSED_STREAM, 9, ['ERR_LINK_CLOSED', 2]],
    ['is not sent again if it may have run', constants.NGHTTP2_INTERNAL_ERROR, 1, ['ERR_LINK_CLOSED', 1]]
  ] as const) {
    it(title, async () => {
      let requests = 0
      const trust = await authority()
      await using server = createSecureServer(await trust.issue(LOOPBACK)).listen(0, '127.0.0.1')
      server.on('stream', (stream, headers) => {
        stream.on('error', () => {}).resume()
        if (headers[':method'] === 'POST' && ++requests <= resets) return stream.close(code)
        const event = { 'ce-specversion': '1.0', 'ce-id': '1', 'ce-source': '/worker', 'ce-type': 'reply' }
        stream.respond({ ':status': 200, 'content-type': 'application/json', ...event })
        stream.end('"answered"')
      })
      await once(server, 'listening')
      const peer = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
      await using node = await createNode({ transports: { http2: { peers: { [peer]: { ca: trust.ca } } } } })
      const caller = await node.agent('caller')
      const outcome = await caller.request({ name: 'worker', peer }, 1, { timeout: 60_000 }).then(
        ({ data }) => data,
        (error) => error.code
      )
      assert.deepEqual([outcome, requests], expected)
    })
  }
})
