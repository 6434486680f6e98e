// The global of this name is a getter, which costs as much as reading the clock.
import { performance } from 'node:perf_hooks'
import type { Clock } from '../base/ports.ts'

/** The real clock. Timers are unreferenced, so they never keep the process alive. */
export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  after(ms, fn) {
    // Node.js fires longer delays immediately, so cap the delay at 2³¹ − 1 ms (about 24 days).
    const timer = setTimeout(fn, Math.min(ms, 2 ** 31 - 1))
    timer.unref()
    return { cancel: () => clearTimeout(timer) }
  },
  align(period) {
    const left = period - (performance.now() % period)
    // A timer can fire just before its multiple of the period.
    return Math.ceil(left < period / 10 ? left + period : left)
  },
  endOfIteration: (fn) => {
    setImmediate(fn)
  }
}
