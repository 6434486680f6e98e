import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { temporaryFolder } from '../kit/folder.ts'
import { startPortMapper } from '../kit/port-mapper.ts'

describe('node:cluster workers', () => {
  it('share neither a data folder nor any listener', async function () {
    this.timeout(120_000)
    await using folder = await temporaryFolder()
    const hasErlang = spawnSync('epmd', ['-help']).error === undefined
    await using mapper = hasErlang ? await startPortMapper() : undefined
    const args = [
      fileURLToPath(new URL('./cluster-script.ts', import.meta.url)),
      folder.path,
      ...(mapper ? [String(mapper.port)] : [])
    ]
    const { stdout } = await promisify(execFile)(process.execPath, args)
    assert.deepEqual(JSON.parse(stdout), {
      shared: 0,
      results: ['control ERR_CONFIG', 'control open', 'node ERR_CONFIG', 'node open']
    })
  })
})
