import assert from 'node:assert/strict'
import { chmod, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { secrets } from '../../../src/cli/checks/secrets.ts'
import { resolveConfig } from '../../../src/node/config/config.ts'
import { temporaryFolder } from '../../kit/folder.ts'

const signal = new AbortController().signal

describe('doctor: secret files', () => {
  it('warns only about world-readable TLS keys and cookies', async () => {
    await using folder = await temporaryFolder()
    const file = async (name: string, mode: number): Promise<string> => {
      const path = join(folder.path, name)
      await writeFile(path, 'secret')
      await chmod(path, mode)
      return path
    }
    const open = await file('open.key', 0o644)
    const shared = await file('shared.key', 0o640)
    const cookieFile = await file('cookie', 0o604)
    const [cert, ca] = ['cert.pem', 'ca.pem']
    const config = resolveConfig({
      transports: {
        http2: {
          listen: '127.0.0.1:0',
          cert,
          key: open,
          peers: {
            'https://a.example:1': { cert, key: shared },
            'https://b.example:1': { cert, key: join(folder.path, 'missing.key') },
            'https://c.example:1': { cert, key: '-----BEGIN PRIVATE KEY-----' }
          }
        },
        erlang: { cookieFile, tls: { cert, key: open, ca } }
      }
    })
    const found = await secrets(config, signal)
    assert.deepEqual(
      found.map(({ check, status, remedy }) => [check, status, remedy]),
      [
        ['TLS key', 'warning', `chmod o-rwx ${open}`],
        ['TLS key', 'ok', ''],
        ['Erlang cookie', 'warning', `chmod o-rwx ${cookieFile}`]
      ]
    )
    assert.deepEqual(await secrets(resolveConfig(), signal), [])
  })
})
