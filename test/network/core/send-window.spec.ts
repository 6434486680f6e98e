import assert from 'node:assert/strict'
import fc from 'fast-check'
import { pingIdAt, ReturnDelay } from '../../../src/network/core/return-delay.ts'
import { SendWindow } from '../../../src/network/core/send-window.ts'

/**
 * Two windows on a path with an unbounded queue in each direction, as a socket's buffer is. Rates are in bytes per ms.
 * `run` returns each direction's share of its rate and its mean queue in ms.
 */
function path(roundTrip, ...rates) {
  const self = { now: 0, roundTrip }
  const ends = rates.map((rate, i) => {
    return {
      rate,
      sends: i === 0,
      skew: i * 16_770_000,
      window: new SendWindow(),
      delay: new ReturnDelay(),
      busy: 0,
      wire: []
    }
  })
  const carry = (end, bytes, arrive) => {
    end.busy = Math.max(end.busy, self.now) + bytes / end.rate
    end.wire.push({ at: Math.max(end.busy + self.roundTrip / 2, end.wire.at(-1)?.at ?? 0), arrive })
  }
  const send = (end, other, bytes) => {
    const id = pingIdAt(self.now + end.skew)
    end.window.sent += bytes
    end.window.pinged(id, self.now, bytes)
    end.queue += bytes * Math.max(0, end.busy - self.now)
    carry(end, bytes, () => {
      end.bytes += bytes
      other.delay.pinged(id, self.now)
      carry(other, 0, () => {
        end.window.answered(id, self.now, end.delay.at(self.now))
        while (end.sends && !end.window.isFull) send(end, other, end.window.step)
      })
    })
  }
  send(ends[0], ends[1], 0)
  send(ends[1], ends[0], 0)
  const run = (ms) => {
    for (const end of ends) end.bytes = end.queue = 0
    for (const until = self.now + ms; self.now < until; ) {
      const [a, b] = ends.map(({ wire }) => wire[0]?.at ?? Infinity)
      const { at, arrive } = ends[a <= b ? 0 : 1].wire.shift()
      self.now = at
      arrive()
    }
    return ends.map(({ bytes, rate, queue }) => ({ share: bytes / rate / ms, queue: queue / bytes }))
  }
  return Object.assign(self, { ends, run })
}

/** From 256 kbit/s to 1 Gbit/s. */
const rate = fc.integer({ min: 0, max: 120 }).map((n) => 32 * 2 ** (n / 10))
const roundTrip = fc.integer({ min: 1, max: 600 })
const check = (...args) => fc.assert(fc.property(...args), { seed: 1, numRuns: 25 })
/** One round trip, the slack, and what the smallest windows take at this rate. */
const allowedQueue = (roundTrip, rate) => 1.1 * (roundTrip + 40) + 24_576 / rate

describe('SendWindow [slow]', () => {
  it('fills any link, with a queue of about one round trip', () => {
    check(rate, roundTrip, (rate, roundTrip) => {
      const { run } = path(roundTrip, rate, rate)
      run(10_000)
      const [{ share, queue }] = run(20_000)
      assert.ok(share > 0.9 && queue < allowedQueue(roundTrip, rate), `${share} of the rate, ${queue} ms`)
    })
  })

  it('fills both directions of an asymmetric link, and neither queue feeds the other', () => {
    check(rate, fc.integer({ min: 1, max: 20 }), roundTrip, (rate, ratio, roundTrip) => {
      const slow = Math.max(32, rate / ratio)
      const { run, ends } = path(roundTrip, rate, slow)
      ends[1].sends = true
      run(30_000)
      for (const { share, queue } of run(30_000))
        assert.ok(
          share > 0.75 && queue < 2.5 * allowedQueue(Math.max(100, roundTrip), slow),
          `${share} of the rate, ${queue} ms`
        )
    })
  })

  it('follows a rate that falls and rises', () => {
    const { run, ends } = path(40, 2_500, 2_500)
    run(5_000)
    ends[0].rate = 250
    run(5_000)
    assert.ok(run(5_000)[0].queue < allowedQueue(40, 250))
    ends[0].rate = 25_000
    assert.ok(run(5_000)[0].share > 0.9)
  })

  it('does not refill its queue after a sudden fall', () => {
    const { run, ends } = path(200, 2_500, 2_500)
    run(10_000)
    ends[0].rate = 32
    run(15_000)
    assert.ok(ends[0].window.size < 65_536)
  })

  it("keeps its rate when other traffic fills a router's queue", () => {
    check(fc.integer({ min: 250, max: 12_500 }), fc.integer({ min: 50, max: 600 }), (rate, delayed) => {
      const link = path(20, rate, rate)
      link.run(5_000)
      link.roundTrip = delayed
      link.run(10_000)
      const [{ share }] = link.run(20_000)
      assert.ok(share > 0.8, `${share} of the rate`)
    })
  })

  it('takes the rate from a burst, unless a traffic shaper may have let it pass', () => {
    const sizeAfter = (sent, inBurst, ms) => {
      const window = new SendWindow()
      window.pinged(1, 0)
      window.answered(1, 0.5, 0)
      window.sent = sent
      window.pinged(2, 100, inBurst)
      window.answered(2, 100 + ms, 0)
      return window.size
    }
    assert.ok(sizeAfter(65_536, 65_536, 2) > 2 ** 20)
    assert.equal(sizeAfter(32_768, 32_768, 2), 65_536)
    assert.equal(sizeAfter(65_536, 65_536, 130), 32_768)
    assert.equal(sizeAfter(65_536, 100, 2), 131_072, 'bytes that left earlier are no part of the burst')
  })

  it('does not limit a peer that answers no ping, and ignores an answer to none', () => {
    const window = new SendWindow()
    window.pinged(1, 0)
    window.sent = 2 ** 30
    assert.equal(window.answered(2, 1, 0), undefined)
    assert.deepEqual([window.isFull, window.pingDue], [false, false])
  })
})
