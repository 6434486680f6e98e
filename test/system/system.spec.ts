import assert from 'node:assert/strict'
import { systemClock } from '../../src/system/clock.ts'
import { systemRng } from '../../src/system/random.ts'

describe('the system clock', () => {
  it('fires a timer once, unless it is cancelled', async () => {
    const called: string[] = []
    systemClock.after(5, () => called.push('cancelled')).cancel()
    await new Promise<void>((resolve) => {
      // The timer is unreferenced: something else must keep the loop alive.
      const alive = setInterval(() => {}, 1_000)
      systemClock.after(10, () => {
        clearInterval(alive)
        called.push('fired')
        resolve()
      })
    })
    assert.deepEqual(called, ['fired'])
  })

  it('does not fire immediately for a delay above the Node.js timer limit', async () => {
    let fired = false
    const timer = systemClock.after(2 ** 40, () => {
      fired = true
    })
    await new Promise((resolve) => setTimeout(resolve, 20))
    timer.cancel()
    assert.equal(fired, false)
  })

  it('runs endOfIteration callbacks after microtasks', async () => {
    const order: string[] = []
    await new Promise<void>((resolve) => {
      systemClock.endOfIteration(() => {
        order.push('end')
        resolve()
      })
      void Promise.resolve().then(() => order.push('promise'))
      order.push('now')
    })
    assert.deepEqual(order, ['now', 'promise', 'end'])
  })

  it('has fractional monotonic time', () => {
    const first = systemClock.monotonic()
    assert.ok(systemClock.monotonic() >= first)
    assert.ok(systemClock.now() > Date.UTC(2020))
  })
})

describe('the system random source', () => {
  it('draws uniformly in [0, 1)', () => {
    const buckets = Array<number>(10).fill(0)
    for (let i = 0; i < 20_000; i++) {
      const drawn = systemRng.random()
      assert.ok(drawn >= 0 && drawn < 1)
      buckets[Math.floor(drawn * 10)]!++
    }
    // Ten standard deviations: a fair generator fails this once in 10²².
    for (const count of buckets) assert.ok(Math.abs(count - 2_000) < 425, buckets.join(' '))
  })

  it('returns the requested number of bytes without repeating', () => {
    assert.equal(systemRng.bytes(16).length, 16)
    assert.notDeepEqual(systemRng.bytes(16), systemRng.bytes(16))
  })
})
