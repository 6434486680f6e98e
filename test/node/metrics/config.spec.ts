import assert from 'node:assert/strict'
import { resolveConfig } from '../../../src/node/config/config.ts'
import type { ObservabilityOptions } from '../../../src/node/config/observability.ts'

const resolve = (observability: ObservabilityOptions) => resolveConfig({ observability }).observability

describe('configuration of observability', () => {
  it('exposes nothing by default', () => {
    assert.equal(resolveConfig().observability.listen, undefined)
    assert.deepEqual(resolve({ listen: 'localhost:0' }).listen, { host: 'localhost', port: 0 })
  })

  it('requires a token beyond loopback', () => {
    for (const listen of ['0.0.0.0:9464', '[::]:9464', '192.0.2.1:9464', 'example.com:9464']) {
      assert.throws(() => resolve({ listen }), { code: 'ERR_CONFIG', details: { key: 'observability.listen' } })
      assert.ok(resolve({ listen, token: 'sixteen-letters-or-more' }))
      assert.ok(resolve({ listen, tokenFile: './token' }))
    }
  })

  it('names the key that is wrong, and never shows a token', () => {
    const wrong: [ObservabilityOptions, string][] = [
      [{ listen: '9464' }, 'listen'],
      [{ listen: '127.0.0.1:99999' }, 'listen'],
      [{ token: 'too short' }, 'token'],
      [{ tokenFile: '' }, 'tokenFile'],
      [{ token: 'sixteen-letters-or-more', tokenFile: './token' }, 'tokenFile']
    ]
    for (const [options, key] of wrong) {
      assert.throws(
        () => resolve(options),
        (error: Error & { details: object }) => {
          assert.deepEqual(error.details, { key: `observability.${key}` })
          return !error.message.includes('too short')
        }
      )
    }
  })
})
