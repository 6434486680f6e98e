import assert from 'node:assert/strict'
import type { Http2Options } from '../../../src/gateways/http2/config.ts'
import { resolveConfig } from '../../../src/node/config/config.ts'

const OWN = { cert: 'own.crt', key: 'own.key' }
const LOCAL = { listen: '127.0.0.1:8443', ...OWN }

const resolve = (http2: Http2Options) => resolveConfig({ transports: { http2 } }).transports.http2

describe('configuration of HTTP/2', () => {
  it('has the documented defaults', () => {
    const { connections, streams, timeout, mutual, tokens, peers, listen } = resolve(LOCAL)!
    assert.deepEqual(
      { connections, streams, timeout, mutual, tokens, peers },
      {
        connections: 1_000,
        streams: 100,
        timeout: 30_000,
        mutual: false,
        tokens: {},
        peers: {}
      }
    )
    assert.deepEqual(listen, { host: '127.0.0.1', port: 8443 })
    assert.deepEqual(resolve({ ...LOCAL, listen: '[::1]:0' })!.listen, { host: '::1', port: 0 })
  })

  it('requires authentication to listen beyond loopback', () => {
    for (const listen of ['0.0.0.0:8443', '[::]:8443', '192.0.2.1:8443', 'example.com:8443']) {
      assert.throws(() => resolve({ ...LOCAL, listen }), {
        code: 'ERR_CONFIG',
        details: { key: 'transports.http2.listen' }
      })
      assert.ok(resolve({ ...LOCAL, listen, mutual: true, ca: 'ca.crt' }))
      assert.ok(resolve({ ...LOCAL, listen, tokens: { shop: 'sixteen-letters-or-more' } }))
    }
  })

  it('names the key that is wrong', () => {
    const wrong: [Http2Options, string][] = [
      [{ ...LOCAL, listen: '8443' }, 'listen'],
      [{ ...LOCAL, listen: '127.0.0.1:99999' }, 'listen'],
      [{ listen: LOCAL.listen, key: 'own.key' }, 'cert'],
      [{ listen: LOCAL.listen, cert: 'own.crt' }, 'key'],
      [{ ...LOCAL, mutual: true }, 'ca'],
      [{ ...LOCAL, tokens: { shop: 'short' } }, 'tokens.shop'],
      [{ listen: '0.0.0.0:8080', tokens: { shop: 'sixteen-letters-or-more' } }, 'cert'],
      [{ listen: '0.0.0.0:8080', cleartext: true }, 'cleartext'],
      [{ listen: LOCAL.listen, mutual: true, ca: 'ca.crt' }, 'cert'],
      [{ ...LOCAL, timeout: 0 }, 'timeout'],
      [{ peers: { 'https://dc2.example:8443/': {} } }, 'peers.https://dc2.example:8443/'],
      [{ peers: { 'http://dc2.example:8443': {} } }, 'peers.http://dc2.example:8443'],
      [{ peers: { 'https://dc2.example:8443': { token: 'short' } } }, 'peers.https://dc2.example:8443.token']
    ]
    for (const [options, key] of wrong) {
      assert.throws(() => resolve(options), { code: 'ERR_CONFIG', details: { key: `transports.http2.${key}` } }, key)
    }
  })
})
