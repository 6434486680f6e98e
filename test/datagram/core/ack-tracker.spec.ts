import assert from 'node:assert/strict'
import { AckTracker } from '../../../src/datagram/core/ack-tracker.ts'

describe('AckTracker', () => {
  it('acknowledges only ack-eliciting packets, within 5 ms or at once if reordered', () => {
    const reception = new AckTracker()
    reception.received(0, false, 0)
    assert.equal(reception.due, Number.POSITIVE_INFINITY)
    assert.equal(reception.takeAck(0), undefined)
    reception.received(2, true, 10)
    reception.received(3, true, 12)
    assert.equal(reception.due, 15)
    assert.equal(reception.received(1, true, 13), false)
    assert.equal(reception.due, 13)
    assert.deepEqual(reception.takeAck(14), { largest: 3, delay: 2, recent: 0b111 * 2 ** 29, earlier: 0 })
    assert.equal(reception.due, Number.POSITIVE_INFINITY)
  })

  it('acknowledges often enough to survive one lost ack', () => {
    const reception = new AckTracker()
    for (let number = 0; number < 32; number++) reception.received(number, true, 1)
    assert.equal(reception.due, 6)
    reception.received(32, true, 2)
    assert.equal(reception.due, 2)
  })
})
