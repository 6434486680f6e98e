import assert from 'node:assert/strict'
import { KEY_OVERLAP } from '../../protocols/datagram/constants.ts'
import type { Clock } from '../../src/base/ports.ts'
import type { Association } from '../../src/datagram/association.ts'
import { Sessions } from '../../src/datagram/sessions.ts'
import { systemRng } from '../../src/system/random.ts'

describe('datagram sessions', () => {
  it('release all state and timers when an association ends', () => {
    const timers = new Set<object>()
    const clock = {
      monotonic: () => 0,
      after: () => {
        const timer = { cancel: () => void timers.delete(timer) }
        timers.add(timer)
        return timer
      }
    } as unknown as Clock
    const [ours, theirs] = [new Sessions(clock, systemRng), new Sessions(clock, systemRng)]
    const [here, there] = [{ path: {} }, { path: {} }] as unknown as [Association, Association]
    const offer = ours.offer(here)
    ours.complete(here, { ...theirs.answer(there, offer), addresses: [] }, () => {})
    assert.equal(timers.size, 1)
    ours.end(here)
    assert.equal(timers.size, 0)
    assert.equal(ours.get(offer.session), undefined)
  })

  it('are limited to two for a peer that keeps offering keys without using them', () => {
    let now = 0
    const clock = { monotonic: () => now } as unknown as Clock
    const [ours, theirs] = [new Sessions(clock, systemRng), new Sessions(clock, systemRng)]
    const [here, there] = [{ path: {} }, { path: {} }] as unknown as [Association, Association]
    const answered = Array.from({ length: 5 }, () => {
      now += KEY_OVERLAP
      return theirs.answer(there, ours.offer(here)).session
    })
    assert.deepEqual(
      answered.map((session) => theirs.get(session) !== undefined),
      [false, false, false, true, true]
    )
  })
})
