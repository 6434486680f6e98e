import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { bundled } from '../kit/bundled.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { startPortMapper } from '../kit/port-mapper.ts'
import { needs } from '../kit/programs.ts'

describe('node:cluster workers [slow]', () => {
  needs('epmd', 'openssl').it('share neither a data folder nor any listener', async function () {
    this.timeout(120_000)
    await using folder = await temporaryFolder()
    await using mapper = await startPortMapper()
    const args = [
      fileURLToPath(bundled(new URL('./cluster-script.ts', import.meta.url))),
      folder.path,
      String(mapper.port)
    ]
    const { stdout } = await promisify(execFile)(process.execPath, args)
    assert.deepEqual(JSON.parse(stdout), {
      shared: 0,
      results: ['control ERR_CONFIG', 'control open', 'node ERR_CONFIG', 'node open']
    })
  })
})
