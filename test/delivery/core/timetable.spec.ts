import assert from 'node:assert/strict'
import { Timetable, type TimetableEntry } from '../../../src/delivery/core/timetable.ts'

describe('Timetable', () => {
  it('moves dates with the wall clock and leaves delays alone', () => {
    const timetable = new Timetable<TimetableEntry>()
    const delay: TimetableEntry = { clock: 'monotonic', at: 2 ** 33, sequence: 1, slot: -1 }
    const date: TimetableEntry = { clock: 'wall', at: 2 ** 34, sequence: 2, slot: -1 }
    for (const entry of [delay, date, date]) timetable.add(entry)
    assert.equal(timetable.wakeAt({ wall: 0, monotonic: 0 }), 1_000)
    assert.deepEqual(timetable.takeDue({ wall: 2 ** 35, monotonic: 1_000 }), [date])
    assert.deepEqual(timetable.takeDue({ wall: 0, monotonic: 2 ** 31 }), [])
    assert.equal(timetable.wakeAt({ wall: 0, monotonic: 2 ** 31 }), 2 ** 33)
    assert.deepEqual(timetable.takeDue({ wall: 0, monotonic: 2 ** 33 }), [delay])
  })
})
