import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { MAX_SCHEDULE_TABLE_BYTES, MAX_SCHEDULES } from '../../protocols/replicated-jobs/constants.ts'
import type { ScheduleChange, ScheduleDefinition } from '../../protocols/replicated-jobs/messages.ts'
import { READS_ALL } from '../../src/jobs/access.ts'
import { ScheduleTable } from '../../src/jobs/core/schedule-table.ts'
import { ScheduleBudget } from '../../src/jobs/schedules/schedule-budget.ts'
import { ScheduleCalls } from '../../src/jobs/schedules/schedule-calls.ts'
import { encodeScheduledJob } from '../../src/jobs/schedules/scheduled-job.ts'
import { sourceOf } from '../../src/messaging/source.ts'
import { collect, jobsMesh } from '../jobs/kit.ts'

function definition(owner: string, target: string, bytes = 0, caller?: string): ScheduleDefinition {
  const source = sourceOf('peer', caller ?? 'schedule', caller)
  const attributes = { source, type: 'work', routing: { pattern: 'point-to-point', target } } as const
  const job = encodeScheduledJob({ attributes, ttl: undefined, key: undefined, code: 1, data: new Uint8Array(bytes) })
  return { cron: '@daily', timezone: 'UTC', overlap: 'skip', owner, zone: '', job }
}

describe('budgets: schedules', () => {
  const heavyUsers: Record<string, (i: number, bytes: number) => ScheduleDefinition> = {
    'an owner and its agent': (_, bytes) => definition('heavy', 'busy', bytes),
    'an owner of many agents': (i, bytes) => definition('heavy', `busy-${i}`, bytes),
    'an agent whose owner is a new peer each time': (i, bytes) => definition(`peer-${i}`, 'busy', bytes),
    'a caller of a shared gateway': (i, bytes) => definition('light', `busy-${i}`, bytes, 'heavy')
  }
  for (const [who, heavy] of Object.entries(heavyUsers)) {
    it(`leave room after ${who} has filled the table`, () => {
      for (const bytes of [0, 30_000]) {
        const budget = new ScheduleBudget()
        const used = { count: 0, bytes: 0 }
        const declare = (next: ScheduleDefinition): boolean => {
          if (!budget.fits(next, undefined)) return false
          budget.add(next)
          used.count++
          used.bytes += next.job.length
          return true
        }
        while (declare(heavy(used.count, bytes)));
        assert.ok(Math.max(used.count / MAX_SCHEDULES, used.bytes / MAX_SCHEDULE_TABLE_BYTES) > 0.94)
        assert.ok(budget.fits(heavy(0, bytes), heavy(0, bytes)))
        const light = [definition('light', 'quiet', 1_000)]
        if (who === 'an owner and its agent') light.push(definition('heavy', 'other'), definition('other', 'busy'))
        for (const one of light) for (let i = 0; i < 20; i++) assert.ok(declare(one))
        assert.ok(used.count <= MAX_SCHEDULES && used.bytes <= MAX_SCHEDULE_TABLE_BYTES)
      }
    })
  }

  it('count uncommitted declarations, and those of an earlier leader', async () => {
    const schedules = new ScheduleTable()
    const proposer = { committed: Promise.resolve({ results: [] as number[] }), add: (_: ScheduleChange) => 0 }
    const queued: ScheduleChange[] = []
    proposer.add = (change) => {
      // A whole burst is one command.
      if (queued.length === 0)
        proposer.committed = setImmediate().then(() => ({
          results: queued.splice(0).map((one) => schedules.change(one, 1))
        }))
      return queued.push(change) - 1
    }
    const access = { scheduleSource: (peer: string) => sourceOf(peer, 'schedule'), reader: () => READS_ALL }
    const intake = { check: (owner: string) => ({ owner, zone: '' }) }
    const rest = { clock: { now: () => 0 }, confirm: async () => {}, ticker: { review() {} }, emit() {} }
    const lead = (): ScheduleCalls =>
      new ScheduleCalls({ state: { table: { schedules } }, proposer, access, intake, ...rest } as never)
    let calls = lead()
    const declare = (owner: string, name: string): Promise<unknown> => {
      const { job, ...call } = definition(owner, owner, 60_000)
      return calls.declare(owner, { op: 'schedule', name, ...call }, job)
    }
    await Promise.allSettled(Array.from({ length: 300 }, (_, i) => declare('heavy', `h${i}`)))
    await declare('light', 'first')
    calls = lead()
    await assert.rejects(declare('heavy', 'more'), { code: 'ERR_LIMIT' })
    await declare('light', 'second')
    for (const name of ['h0', 'h1', 'h2']) await calls.delete('heavy', { op: 'unschedule', name })
    await declare('heavy', 'more')
  })

  it('refuse the heavy owner at once', async () => {
    await using kit = await jobsMesh({ voters: 1, seed: 7 })
    const full = mock.method(ScheduleBudget.prototype, 'fits', () => false)
    using _ = { [Symbol.dispose]: () => full.mock.restore() }
    await assert.rejects(kit.jobs.schedule('more', { cron: '@daily', agent: 'busy' }), { code: 'ERR_LIMIT' })
  })

  it('fire the tick of a light owner before those of a heavy one [slow]', async () => {
    await using kit = await jobsMesh({ seed: 7 })
    const [heavy, light] = [kit.jobs, kit.mesh.nodes[4]!.jobs]
    const cron = '*/5 * * * * *'
    await Promise.all(Array.from({ length: 10 }, (_, i) => heavy.schedule(`h${i}`, { cron, agent: 'busy' })))
    await light.schedule('light', { cron, agent: 'quiet' })
    await kit.mesh.advance(6_000)
    assert.equal((await collect(light.list())).at(-1)!.agent, 'quiet')
  })
})
