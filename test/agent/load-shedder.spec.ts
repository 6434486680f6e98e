import assert from 'node:assert/strict'
import { LoadShedder, type LoadShedderComponents } from '../../src/agent/host/load-shedder.ts'

/** A shedder that has become idle, on an event loop that the test moves by hand. */
function idleShedder(failureTimeout: number) {
  let [now, busy] = [0, 0]
  let timer = { at: 0, run: () => {} }
  const loop = { samples: 0, reports: 0 }
  const clock = {
    monotonic: () => now,
    align: (period: number) => period - (now % period),
    after: (ms: number, run: () => void) => (timer = { at: now + ms, run })
  }
  const emit = (): number => loop.reports++
  const shedder = new LoadShedder({ clock, failureTimeout, emit } as unknown as LoadShedderComponents)
  const wait = (ms: number): void => {
    const end = now + ms
    for (; timer.at <= end; loop.samples++) {
      now = Math.max(now, timer.at)
      timer.run()
    }
    now = end
  }
  const block = (ms: number): void => {
    now += ms
    busy += ms
  }
  shedder.start(() => busy)
  wait(2_000)
  loop.samples = 0
  return { shedder, loop, wait, block, now: () => now }
}

describe('LoadShedder', () => {
  it('samples an idle event loop once a second', () => {
    const { loop, wait } = idleShedder(5_000)
    wait(10_000)
    assert.deepEqual(loop, { samples: 10, reports: 0 })
  })

  it('reports a block that begins at any time between two samples', () => {
    for (const failureTimeout of [300, 1_000, 2_000, 5_000]) {
      for (let offset = 0; offset < 1_000; offset += 70) {
        const { loop, wait, block } = idleShedder(failureTimeout)
        wait(offset)
        block(failureTimeout + 101)
        wait(1_000)
        assert.equal(loop.reports, 1, `failureTimeout ${failureTimeout}, offset ${offset}`)
      }
    }
  })

  it('finds a lapse in a block that delays no sample, and none in idle time', () => {
    const { shedder, wait, block, now } = idleShedder(5_000)
    const start = now()
    wait(950)
    assert.deepEqual([shedder.lapseSince(undefined, 600), shedder.lapseSince(start, 600)], [undefined, undefined])
    wait(100)
    block(700)
    assert.equal(shedder.lapseSince(undefined, 600), 700)
    wait(2_000)
    assert.deepEqual([shedder.lapseSince(undefined, 600), shedder.lapseSince(start, 600)], [undefined, 700])
  })
})
