import assert from 'node:assert/strict'
import fc from 'fast-check'
import { AnnouncementSchedule } from '../../../src/directory/core/schedule.ts'

const OPTIONS = { retryAfter: 100, gap: 10, concurrency: 2 }

describe('the schedule of announcements', () => {
  it('respects the gap and the concurrency limit', () => {
    const schedule = new AnnouncementSchedule(OPTIONS)
    for (const name of ['a', 'b', 'c']) schedule.add(name, 0)
    assert.equal(schedule.take(0), 'a')
    assert.equal(schedule.take(9), undefined)
    assert.equal(schedule.nextDue(), 10)
    assert.equal(schedule.take(10), 'b')
    assert.equal(schedule.take(1_000), undefined)
    assert.equal(schedule.nextDue(), undefined)
    schedule.done()
    assert.equal(schedule.take(1_000), 'c')
  })

  it('delays a retry', () => {
    const schedule = new AnnouncementSchedule(OPTIONS)
    schedule.retry('a', 50)
    assert.equal(schedule.nextDue(), 150)
    assert.equal(schedule.take(149), undefined)
    assert.equal(schedule.take(150), 'a')
  })

  it('announces new names before renewals', () => {
    const schedule = new AnnouncementSchedule(OPTIONS)
    schedule.renew('old', 0)
    schedule.add('new', 2_000)
    assert.equal(schedule.take(2_000), 'new')
  })

  it('reaches every name, although rounds begin faster than they end', () => {
    const schedule = new AnnouncementSchedule(OPTIONS)
    const names = ['a', 'b', 'c', 'd']
    const taken = names.map((_, i) => {
      for (const name of names) schedule.renew(name, 10 * i)
      const name = schedule.take(10 * i)
      schedule.done()
      return name
    })
    assert.deepEqual(taken, names)
  })

  it('returns each name that is due and was not removed exactly once (property)', () => {
    const step = fc.record({
      kind: fc.constantFrom('add', 'renew', 'retry', 'remove', 'take'),
      name: fc.constantFrom('a', 'b', 'c')
    })
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const schedule = new AnnouncementSchedule(OPTIONS)
        const due = new Set<string>()
        let now = 0
        const take = (): void => {
          const taken = schedule.take(now)
          if (taken === undefined) return
          assert.ok(due.delete(taken))
          schedule.done()
        }
        for (const { kind, name } of steps) {
          now += 5
          if (kind === 'take') take()
          else schedule[kind](name, now)
          if (kind === 'remove') due.delete(name)
          else if (kind !== 'take') due.add(name)
        }
        for (let next = schedule.nextDue(); next !== undefined; next = schedule.nextDue()) {
          now = Math.max(now, next)
          take()
        }
        assert.equal(due.size, 0)
      })
    )
  })
})
