import assert from 'node:assert/strict'
import { AckTracker } from '../../../src/datagram/core/ack-tracker.ts'

describe('AckTracker', () => {
  it('acknowledges only ack-eliciting packets, within 5 ms or at once if reordered', () => {
    const reception = new AckTracker()
    reception.came(0, false, 0)
    assert.equal(reception.due, Number.POSITIVE_INFINITY)
    assert.equal(reception.tell(0), undefined)
    reception.came(2, true, 10)
    reception.came(3, true, 12)
    assert.equal(reception.due, 15)
    assert.equal(reception.came(1, true, 13), false)
    assert.equal(reception.due, 13)
    assert.deepEqual(reception.tell(14), { largest: 3, delay: 2, recent: 0b111 * 2 ** 29, earlier: 0 })
    assert.equal(reception.due, Number.POSITIVE_INFINITY)
  })

  it('acknowledges often enough to survive one lost ack', () => {
    const reception = new AckTracker()
    for (let number = 0; number < 32; number++) reception.came(number, true, 1)
    assert.equal(reception.due, 6)
    reception.came(32, true, 2)
    assert.equal(reception.due, 2)
  })
})
