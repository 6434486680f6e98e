import assert from 'node:assert/strict'
import { listenAddressFor } from '../../../src/gateways/erlang/listen-address.ts'

describe('the Erlang listen address', () => {
  it('is loopback for a loopback name, regardless of TLS', async () => {
    for (const tls of [undefined, false, {}] as const) {
      assert.equal(await listenAddressFor('a@127.0.0.1', tls), '127.0.0.1')
      assert.equal(await listenAddressFor('a@::1', tls), '::1')
      assert.match(String(await listenAddressFor('a@localhost', tls)), /^(127\.0\.0\.1|::1)$/)
    }
  })

  it('is all interfaces only if tls is set or explicitly false', async () => {
    assert.equal(await listenAddressFor('a@192.0.2.1', {}), undefined)
    assert.equal(await listenAddressFor('a@192.0.2.1', false), undefined)
    for (const name of ['a@192.0.2.1', 'a@0.0.0.0', 'a@nowhere.invalid']) {
      const refused = { code: 'ERR_CONFIG', details: { key: 'transports.erlang.tls' } }
      await assert.rejects(listenAddressFor(name, undefined), refused, name)
    }
  })
})
