import assert from 'node:assert/strict'
import { NO_VALUE } from '../../protocols/replicated-jobs/fields.ts'
import { JobTable } from '../../src/jobs/core/job-table.ts'
import { JobProposer } from '../../src/jobs/leader/proposer.ts'
import { CountingClock } from '../base/counting-clock.ts'

const LIMITS = { backlog: 1e6, backlogBytes: 1e9, retention: 1e6, finishedBytes: 1e9, ttl: 1e6 }

/** A leader that has just committed a large batch. `commits()` counts the commands since then. */
async function busyLeader() {
  const time = new CountingClock()
  const table = new JobTable()
  let proposed = -1
  const proposer = new JobProposer(
    LIMITS,
    { table } as never,
    {
      clock: { ...time.clock, now: () => 0, endOfIteration: queueMicrotask },
      replica: { propose: async () => ({ index: ++proposed, outcome: { value: new Uint8Array() } }) },
      disks: { kept: () => undefined, room: () => Infinity },
      entryBytes: 1e6
    } as never
  )
  const commits = async (ms = 0): Promise<number> => {
    for (let i = 0; i < ms; i++) time.tick()
    await new Promise(setImmediate)
    return proposed
  }
  const submit = () => proposer.addBatch({ owner: '', zone: '' }, new Uint8Array(1), 100)
  const report = (count: number, kind: 'succeeded' | 'failed' = 'succeeded'): void => {
    const update = { ...NO_VALUE, kind, agent: 'a', id: 'x', attempt: 1, worker: 'w', amount: 0, setbacks: undefined }
    for (let sequence = 1; sequence <= count; sequence++) proposer.add({ ...update, sequence })
    proposer.deferSuccesses(count)
  }
  submit()
  await commits()
  return { proposer, table, commits, submit, report }
}

describe('deferred successes of replicated jobs', () => {
  it('share the commit of the next submission', async () => {
    const { commits, submit, report } = await busyLeader()
    report(100)
    assert.equal(await commits(5), 0)
    submit()
    assert.equal(await commits(), 1)
    assert.equal(await commits(20), 1)
  })

  it('are committed alone after 15 ms', async () => {
    const { commits, report } = await busyLeader()
    report(100)
    assert.equal(await commits(14), 0)
    assert.equal(await commits(1), 1)
  })

  it('are committed as soon as a client asks', async () => {
    const { proposer, commits, report } = await busyLeader()
    report(100)
    assert.equal(await commits(), 0)
    proposer.hurry()
    assert.equal(await commits(), 1)
    report(100)
    assert.equal(await commits(), 2)
  })

  it('exclude small reports, failures, jobs with keys and a queue without submissions', async () => {
    const [small, failed, keyed, idle] = await Promise.all([busyLeader(), busyLeader(), busyLeader(), busyLeader()])
    small.report(1)
    failed.report(100, 'failed')
    keyed.table.keys.set(1, undefined)
    keyed.report(100)
    await idle.commits(30)
    idle.report(100)
    for (const { commits } of [small, failed, keyed, idle]) assert.equal(await commits(), 1)
  })
})
