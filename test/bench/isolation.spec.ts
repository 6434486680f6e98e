import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { ISOLATED, missingForIsolation } from '../../scripts/bench/harness/isolation.ts'
import { needs } from '../kit/programs.ts'

describe('an isolated benchmark process', () => {
  needs('unshare', 'ip').it('has only a loopback interface [slow]', function () {
    if (missingForIsolation() !== undefined) this.skip()
    const args = [...ISOLATED.execArgv, '--print', 'Object.keys(os.networkInterfaces()).join()']
    assert.equal(execFileSync(ISOLATED.execPath, args, { encoding: 'utf8' }), 'lo\n')
  })
})
