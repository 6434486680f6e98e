import assert from 'node:assert/strict'
import { Ledger } from '../../scripts/simulate/scenarios/job-steps/ledger.ts'
import type { JobPlan } from '../../scripts/simulate/scenarios/job-steps/plan.ts'

describe('the checker of job steps', () => {
  function allowsRepeat(attempt: number, isFaulty: boolean): boolean {
    let now = 0
    const ledger = new Ledger(() => now++)
    const plan = { path: 'job' } as JobPlan
    const second = ledger.started('id', plan, 2, { name: 'a', isFaulty: false })
    ledger.resolved(second, 'job.0', ledger.called(second, 'job.0', 'key').value)
    ledger.called(ledger.started('id', plan, attempt, { name: 'b', isFaulty }), 'job.0', 'key')
    return ledger.violation === undefined
  }

  it('lets only an earlier attempt on a lost worker call a step that has resolved', () => {
    assert.ok(allowsRepeat(1, true))
    assert.ok(!allowsRepeat(1, false))
    assert.ok(!allowsRepeat(2, true))
    assert.ok(!allowsRepeat(3, true))
  })
})
