import assert from 'node:assert/strict'
import { DecodeBudget } from '../../../src/base/decode-budget.ts'
import type { GatewayComponents } from '../../../src/gateways/gateway.ts'
import { Http2Gateway } from '../../../src/gateways/http2/gateway.ts'
import type { HttpMount } from '../../../src/gateways/http2/mount.ts'
import { resolveConfig } from '../../../src/node/config/config.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { Client } from '../../kit/http2-node.ts'
import { until } from '../../kit/until.ts'

const TOKEN = 'sixteen-letters-or-more'
const headers = { authorization: `Bearer ${TOKEN}` }

describe('a handler mounted on the HTTP listener [fast]', () => {
  let gateway: Http2Gateway
  afterEach(() => gateway.stop())

  async function mount(handle: HttpMount['handle']): Promise<string> {
    const { http2 } = resolveConfig({
      transports: { http2: { listen: '127.0.0.1:0', tokens: { shop: TOKEN } } }
    }).transports
    const mounts = [{ paths: ['/one', '/many/'], handle }]
    gateway = new Http2Gateway({ config: http2!, messageBytes: 100, handshakeTimeout: 5_000, rng: undefined!, mounts })
    const decoding = new DecodeBudget(2 ** 20)
    const joinGate = { hold() {} }
    await gateway.start({
      clock: systemClock,
      decoding,
      joinGate,
      openChannel() {},
      emit() {},
      refused() {}
    } as unknown as GatewayComponents)
    return gateway.endpoint!
  }

  it('gets the request and its caller over both HTTP versions', async () => {
    const url = await mount((request, { name }, body) =>
      Response.json([request.url, name, Buffer.from(body).toString()], { headers: { connection: 'keep-alive' } })
    )
    const expected = [`${url}/many/a?b`, 'shop', 'é']
    assert.deepEqual(await (await fetch(`${url}/many/a?b`, { method: 'POST', headers, body: 'é' })).json(), expected)
    using client = new Client(url, '')
    assert.deepEqual(JSON.parse((await client.post('/many/a?b', headers, 'é')).body), expected)
  })

  it("never sees the client's token", async () => {
    const url = await mount((request) => Response.json([...request.headers]))
    const seen = await (await fetch(`${url}/one`, { headers: { ...headers, 'x-other': 'kept' } })).text()
    assert.ok(seen.includes('kept') && !seen.includes(TOKEN), seen)
  })

  it('is behind the checks, limits and drain of the listener', async () => {
    const url = await mount((_, caller) => {
      caller.assertAccepting()
      return new Response(null, { status: 204 })
    })
    const status = async (init: RequestInit, path = '/one') =>
      (await fetch(url + path, { method: 'POST', headers, ...init })).status
    assert.equal(await status({}), 204)
    assert.equal(await status({}, '/one/more'), 404)
    assert.equal(await status({ headers: {} }), 401)
    assert.equal(await status({ headers: { ...headers, origin: 'https://page.example' } }), 403)
    assert.equal(await status({ body: 'x'.repeat(101) }), 413)
    await gateway.drain()
    assert.equal(await status({}), 503)
  })

  it('is cancelled when the client disconnects', async () => {
    const seen = new Set<string>()
    const url = await mount(({ signal }) => {
      signal.addEventListener('abort', () => seen.add('signal'))
      return new Response(new ReadableStream({ cancel: () => void seen.add('body') }))
    })
    await (await fetch(`${url}/one`, { headers })).body!.cancel()
    await until('the signal and the body to be cancelled', () => seen.size === 2)
  })
})
