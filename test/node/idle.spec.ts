import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { temporaryFolder } from '../kit/folder.ts'

describe('idle nodes', function () {
  this.timeout(120_000)

  it('repeat timers only on whole seconds: alone, in a full mesh and with HyParView [slow]', async () => {
    await using folder = await temporaryFolder()
    const script = fileURLToPath(new URL('./idle-script.ts', import.meta.url))
    const { stdout } = await promisify(execFile)(process.execPath, [script, folder.path])
    assert.deepEqual(JSON.parse(stdout), [])
  })
})
