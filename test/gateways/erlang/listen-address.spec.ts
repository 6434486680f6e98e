import assert from 'node:assert/strict'
import { interfaceFor } from '../../../src/gateways/erlang/listen-address.ts'

describe('the Erlang listen address', () => {
  it('is loopback for a loopback name, regardless of TLS', async () => {
    for (const tls of [undefined, false, {}] as const) {
      assert.equal(await interfaceFor('a@127.0.0.1', tls), '127.0.0.1')
      assert.equal(await interfaceFor('a@::1', tls), '::1')
      assert.match(String(await interfaceFor('a@localhost', tls)), /^(127\.0\.0\.1|::1)$/)
    }
  })

  it('is all interfaces only if tls is set or explicitly false', async () => {
    assert.equal(await interfaceFor('a@192.0.2.1', {}), undefined)
    assert.equal(await interfaceFor('a@192.0.2.1', false), undefined)
    for (const name of ['a@192.0.2.1', 'a@0.0.0.0', 'a@nowhere.invalid']) {
      const refused = { code: 'ERR_CONFIG', details: { key: 'transports.erlang.tls' } }
      await assert.rejects(interfaceFor(name, undefined), refused, name)
    }
  })
})
