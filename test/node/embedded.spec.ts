import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { CertificateAuthority } from '../../src/system/tls/certificate-authority.ts'
import { bundled } from '../kit/bundled.ts'
import { temporaryFolder } from '../kit/folder.ts'
import type { Leftovers } from './embedded-script.ts'

describe("a node in an application's process", function () {
  this.timeout(120_000)

  it('changes no shared state, and leaves nothing running after the last stop() [slow]', async () => {
    await using folder = await temporaryFolder()
    const at = (file: string): string => join(folder.path, file)
    const authority = await CertificateAuthority.create(folder.path, 'phoenix', 2)
    const certificate = { ...(await authority.issue('api', ['api'], 1)), ca: at('ca.crt'), crl: at('ca.crl') }
    const script = fileURLToPath(bundled(new URL('./embedded-script.ts', import.meta.url)))
    const { stdout } = await promisify(execFile)(process.execPath, [
      '--stack-trace-limit=20',
      script,
      at('data'),
      JSON.stringify(certificate)
    ])
    assert.deepEqual(JSON.parse(stdout), {
      stillMeasured: true,
      timers: [],
      monitors: [false],
      observers: 0,
      changed: []
    } satisfies Leftovers)
  })
})
