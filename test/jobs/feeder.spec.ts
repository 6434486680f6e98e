import assert from 'node:assert/strict'
import { JobTable } from '../../src/jobs/core/job-table.ts'
import { Scheduler } from '../../src/jobs/core/scheduler.ts'
import { Feeder } from '../../src/jobs/leader/feeder.ts'

/** Queues `size` jobs at a leader, and returns once the microtasks have run in which the submitter is answered. */
async function submitted(size: number) {
  const started: number[] = []
  const deferred: (() => void)[] = []
  const table = new JobTable()
  const feeder = new Feeder({
    clock: { now: () => 0, endOfIteration: (fn: () => void) => deferred.push(fn) },
    state: { table, peek: () => ({}) },
    roster: { silent: new Map() },
    scheduler: new Scheduler({ table } as never),
    dispatcher: { start: (row: number) => started.push(row) }
  } as never)
  const flow = table.addFlow('normal 6 worker work', 'worker')
  for (let row = 0; row < size; row++) {
    flow.queue.push(table.rows, row)
    feeder.queued(flow, row)
  }
  await new Promise(setImmediate)
  const endIteration = (): void => {
    for (const fn of deferred.splice(0)) fn()
  }
  return { feeder, started, endIteration }
}

describe('the feeder of replicated jobs', () => {
  for (const count of [1, 100]) {
    it(`starts ${count} in order at the end of the event loop iteration, after the answer to their submitter`, async () => {
      const { started, endIteration } = await submitted(count)
      assert.deepEqual(started, [])
      endIteration()
      assert.deepEqual(started, [...Array(count).keys()])
    })
  }

  it('starts none of them if the leadership ends first', async () => {
    const { feeder, started, endIteration } = await submitted(100)
    feeder.stop()
    endIteration()
    assert.deepEqual(started, [])
  })
})
