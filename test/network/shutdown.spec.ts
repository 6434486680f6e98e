import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { bundled } from '../kit/bundled.ts'
import type { Scenario } from './shutdown-script.ts'

const SCRIPT = new URL('./shutdown-script.ts', import.meta.url)

const CASES: Record<Scenario, string> = {
  connected: 'after it was connected',
  lateReservation: 'if a relay grants a reservation during the stop',
  lateRefresh: 'if a relay renews a reservation during the stop',
  failedStart: 'if a service fails in start()',
  failedAfterStart: 'if a service fails in afterStart()',
  failedBeforeStop: 'if a service fails in beforeStop()',
  failedStop: 'if a service fails in stop()'
}

describe('a host that has stopped [slow]', () => {
  for (const [scenario, condition] of Object.entries(CASES)) {
    it(`does not keep the process alive ${condition}`, async () => {
      const args = [fileURLToPath(bundled(SCRIPT)), scenario]
      const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 100_000 })
      assert.deepEqual(JSON.parse(stdout), [])
    })
  }
})
