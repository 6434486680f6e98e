import assert from 'node:assert/strict'
import { NONE } from '../../src/jobs/core/rows.ts'
import { Feeder } from '../../src/jobs/leader/feeder.ts'

/** Queues `size` jobs at a leader, and returns once the microtasks have run in which the submitter is answered. */
async function submitted(size: number) {
  const started: number[] = []
  const deferred: (() => void)[] = []
  const next = Array.from({ length: size }, (_, row) => (row + 1 < size ? row + 1 : NONE))
  const feeder = new Feeder({
    clock: { endOfIteration: (fn: () => void) => deferred.push(fn) },
    state: { table: { flows: new Map(), rows: { next } }, peek: () => ({}) },
    dispatcher: { get: () => undefined, start: (row: number) => started.push(row) }
  } as never)
  feeder.queued({ queue: { head: 0, size }, reach: size } as never)
  await new Promise(setImmediate)
  const endIteration = (): void => {
    for (const fn of deferred.splice(0)) fn()
  }
  return { feeder, started, endIteration }
}

describe('the feeder of replicated jobs', () => {
  it('starts a few jobs at once', async () => {
    assert.deepEqual((await submitted(3)).started, [0, 1, 2])
  })

  it('starts many jobs in order at the end of the event loop iteration', async () => {
    const { started, endIteration } = await submitted(100)
    assert.deepEqual(started, [])
    endIteration()
    assert.deepEqual(started, [...Array(100).keys()])
  })

  it('starts none of them if the leadership ends first', async () => {
    const { feeder, started, endIteration } = await submitted(100)
    feeder.stop()
    endIteration()
    assert.deepEqual(started, [])
  })
})
