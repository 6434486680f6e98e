import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { MeshError } from '../../../protocols/errors.ts'
import { readCookie } from '../../../src/gateways/erlang/secrets.ts'
import { type NodeOptions, resolveConfig } from '../../../src/node/config/config.ts'
import { temporaryFolder } from '../../kit/folder.ts'

const configured = (erlang: object) => resolveConfig({ transports: { erlang } } as NodeOptions).transports.erlang

describe('the configuration for Erlang nodes', () => {
  it('has a default for every option', () => {
    assert.deepEqual(configured({}), { name: 'phoenix@127.0.0.1', tickTime: 60_000, peers: {} })
  })

  it('says which key is wrong', () => {
    const name = 'phoenix@127.0.0.1'
    const wrong: [object, key: string][] = [
      [{ name: 'phoenix' }, 'name'],
      [{ name, cookie: '' }, 'cookie'],
      [{ name, port: 65_536 }, 'port'],
      [{ name, tickTime: 10 }, 'tickTime'],
      [{ name, tls: { cert: 'x' } }, 'tls.key'],
      [{ name, peers: { shop: {} } }, 'peers.shop'],
      [{ name, cookies: 'x' }, 'cookies']
    ]
    for (const [erlang, key] of wrong) {
      assert.throws(
        () => configured(erlang),
        ({ code, details }: MeshError) => code === 'ERR_CONFIG' && details?.['key'] === `transports.erlang.${key}`,
        key
      )
    }
  })

  it('reads the cookie from a file', async () => {
    await using folder = await temporaryFolder()
    const file = join(folder.path, 'cookie')
    await writeFile(file, 'SECRET\n')
    assert.equal(await readCookie(file), 'SECRET')
    await writeFile(file, '\n')
    await assert.rejects(readCookie(file), { code: 'ERR_CONFIG' })
    await assert.rejects(readCookie(join(folder.path, 'none')), { code: 'ERR_CONFIG', message: /cookieFile/ })
  })
})
