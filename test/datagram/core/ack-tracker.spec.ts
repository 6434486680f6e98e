import assert from 'node:assert/strict'
import { AckTracker } from '../../../src/datagram/core/ack-tracker.ts'

describe('core/datagram/reception', () => {
  it('answers within 5 ms, at once what was overtaken, and nothing to who does not ask', () => {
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

  it('answers before one answer that is lost could leave a datagram untold', () => {
    const reception = new AckTracker()
    for (let number = 0; number < 32; number++) reception.came(number, true, 1)
    assert.equal(reception.due, 6)
    reception.came(32, true, 2)
    assert.equal(reception.due, 2)
  })
})
