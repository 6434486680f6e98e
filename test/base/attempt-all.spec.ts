import assert from 'node:assert/strict'
import type { Clock } from '../../src/base/ports.ts'
import { TimerQueue } from '../../src/base/timer-queue.ts'
import { FlushScheduler } from '../../src/links/flow/flush-scheduler.ts'
import { LocalBus } from '../../src/messaging/local-bus.ts'
import { systemClock } from '../../src/system/clock.ts'

/** A manual clock. Errors thrown by its callbacks would be uncaught in production. */
class Clockwork implements Clock {
  time = 0
  due: (() => void)[] = []
  now = () => this.time
  monotonic = () => this.time
  after(_: number, fn: () => void) {
    this.due.push(fn)
    return { cancel: () => void this.due.splice(this.due.indexOf(fn) >>> 0, 1) }
  }
  endOfIteration = (fn: () => void) => void this.due.push(fn)

  fire(): unknown {
    try {
      this.due.shift()!()
    } catch (error) {
      return error
    }
    return undefined
  }
}

const broken = new Error('broken')

describe('a throwing callback in a batch', () => {
  it('is rethrown without skipping other link flushes', () => {
    const clock = new Clockwork()
    const turn = new FlushScheduler(clock)
    const flushed: number[] = []
    const links = [0, 1, 2, 3].map((i) => ({
      flush: () => {
        flushed.push(i)
        if (i === 1) throw broken
      }
    }))
    turn.schedule({ flush: () => {} }, -1)
    for (const link of links) turn.schedule(link, turn.number)
    assert.equal(clock.fire(), broken)
    assert.deepEqual(flushed, [0, 1, 2, 3])
    turn.schedule(links[0]!, turn.number)
    assert.equal(clock.due.length, 1, 'the next turn ends too')
  })

  it('is rethrown with all other errors, without skipping any deadline', () => {
    const clock = new Clockwork()
    const late: number[] = []
    const alarm = new TimerQueue<{ at: number; slot: number }>(clock, ({ at }) => {
      late.push(at)
      if (at === 1 || at === 2) throw broken
    })
    for (const at of [1, 2, 3, 1_000]) alarm.add({ at, slot: -1 })
    clock.time = 100
    const error = clock.fire()
    assert.ok(error instanceof AggregateError)
    assert.deepEqual(error.errors, [broken, broken])
    assert.deepEqual(late, [1, 2, 3])
    clock.time = 2_000
    assert.equal(clock.fire(), undefined)
    assert.deepEqual(late, [1, 2, 3, 1_000])
  })

  it('does not lose other local messages', async () => {
    const bus = new LocalBus(systemClock)
    const delivered: number[] = []
    const heard = Promise.withResolvers<unknown>()
    const others = process.listeners('uncaughtException')
    process.removeAllListeners('uncaughtException')
    process.once('uncaughtException', heard.resolve)
    try {
      for (const i of [0, 1, 2]) {
        bus.post(() => {
          delivered.push(i)
          if (i === 0) throw broken
        })
      }
      assert.equal(await heard.promise, broken)
    } finally {
      for (const listener of others) process.on('uncaughtException', listener)
    }
    assert.deepEqual(delivered, [0, 1, 2])
  })
})
