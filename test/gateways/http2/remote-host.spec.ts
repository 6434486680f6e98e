import assert from 'node:assert/strict'
import type { MeshError } from '../../../protocols/errors.ts'
import type { Http2Peer } from '../../../src/gateways/http2/client/peer.ts'
import { RemoteHost } from '../../../src/gateways/http2/remote-host.ts'
import { systemClock as clock } from '../../../src/system/clock.ts'

/** The caller's result for a given response. */
function failure(type: string, text: string): Promise<MeshError> {
  const response = { status: 200, headers: { 'content-type': type }, body: async () => Buffer.from(text) }
  const peer = { ask: async () => response } as unknown as Http2Peer
  const host = new RemoteHost({
    peer,
    clock,
    origin: 'https://east.example',
    limit: { decodedBytes: 2 ** 24 },
    maxBytes: 100,
    region: undefined,
    zone: undefined
  })
  const message = { specversion: '1.0', id: '1', source: '/tests', type: 'ask', time: '2026-01-01T00:00:00Z', data: 1 }
  return new Promise((resolve, reject) => {
    host.serve({ message, target: 'worker', stream: false, fail: resolve, reply: reject } as never)
  })
}

describe('a host behind HTTP/2', () => {
  it('is distinguished from a proxy that answers for it', async () => {
    for (const [type, text] of [
      ['text/html', '<h1>Log in</h1>'],
      ['application/cloudevents-batch+json', '[]']
    ] as const) {
      const { code, details } = await failure(type, text)
      assert.deepEqual([code, details], ['ERR_HTTP', { status: 200 }])
    }
  })
})
