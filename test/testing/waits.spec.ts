import assert from 'node:assert/strict'
import { VirtualTime } from '../../src/testing/time.ts'
import { Waits } from '../../src/testing/waits.ts'

const MINUTE = 60_000
const HOUR = 60 * MINUTE

/** A virtual clock with an event every second. */
function ticking(): { time: VirtualTime; waits: Waits; owner: object; later(ms: number): Promise<void> } {
  const time = new VirtualTime()
  const tick = () => void time.at(time.now + 1_000, tick)
  tick()
  return {
    time,
    waits: new Waits(time),
    owner: {},
    later: (ms) => new Promise((resolve) => void time.at(time.now + ms, resolve))
  }
}

/** Yields until virtual time has not moved for many turns. */
async function still(time: VirtualTime): Promise<void> {
  for (let before = -1; before !== time.now; ) {
    before = time.now
    for (let i = 0; i < 10; i++) await new Promise((resolve) => setImmediate(resolve))
  }
}

describe('automatic time advance', () => {
  it('runs until a call settles and resumes the caller at that time', async () => {
    const { time, waits, owner, later } = ticking()
    await waits.follow(owner, 'call', later(2_500))
    assert.equal(time.now, 2_500)
    await waits.follow(owner, 'call', later(500))
    assert.equal(time.now, 3_000)
    await still(time)
    assert.equal(time.now, 3_000)
  })

  it('propagates rejections', async () => {
    const { time, waits, owner, later } = ticking()
    const refused = new Error('no')
    const call = later(10).then(() => Promise.reject(refused))
    await assert.rejects(waits.follow(owner, 'call', call), (error) => error === refused)
    assert.equal(time.now, 10)
  })

  it('is suspended during and between consecutive explicit advances', async () => {
    const { time, waits, owner, later } = ticking()
    const call = waits.follow(owner, 'call', later(10_000))
    for (const expected of [1_500, 3_000, 4_500]) {
      await time.advance(1_500)
      assert.equal(time.now, expected)
    }
    await call
    assert.equal(time.now, 10_000)
  })

  it('yields to an explicit advance', async () => {
    const { time, waits, owner, later } = ticking()
    const call = waits.follow(owner, 'call', later(10_000))
    await new Promise((resolve) => void time.at(2_500, () => resolve(undefined)))
    await time.advance(100)
    assert.equal(time.now, 2_600)
    assert.equal(await time.run(Promise.resolve('run'), 1_000), 'run')
    assert.equal(time.now, 2_600)
    await call
  })

  it('stops after a reader has been idle for a minute', async () => {
    const { time, waits, owner, later } = ticking()
    void waits.follow(owner, 'reading', new Promise(() => {}))
    await still(time)
    assert.equal(time.now, MINUTE)
    const second = waits.follow(owner, 'reading', later(MINUTE - 500))
    await second
    assert.equal(time.now, 2 * MINUTE - 500)
    await still(time)
    assert.equal(time.now, 3 * MINUTE - 500 - 500)
  })

  it('does not skip past that minute to a distant event', async () => {
    const time = new VirtualTime()
    const waits = new Waits(time)
    time.at(10 * MINUTE, () => assert.fail('time leapt'))
    void waits.follow({}, 'reading', new Promise(() => {}))
    await still(time)
    assert.equal(time.now, 0)
  })

  it('resumes for a reader after outside activity', async () => {
    const { time, waits, owner } = ticking()
    void waits.follow(owner, 'reading', new Promise(() => {}))
    await still(time)
    time.at(time.now + 1, () => undefined)
    await still(time)
    assert.equal(time.now, 2 * MINUTE)
  })

  it('does not count explicit advances as reader idle time', async () => {
    const { time, waits, owner } = ticking()
    void waits.follow(owner, 'reading', new Promise(() => {}))
    await time.advance(10 * MINUTE)
    await still(time)
    assert.equal(time.now, 11 * MINUTE)
  })

  it('stops an hour after the last call, even if items still arrive', async () => {
    for (const kind of ['part', 'reading'] as const) {
      const { time, waits, owner, later } = ticking()
      void (async () => {
        for (;;) await waits.follow(owner, kind, later(30_000))
      })()
      await waits.follow(owner, 'call', later(5_000))
      await still(time)
      assert.equal(time.now, HOUR + 5_000, kind)
    }
  })

  it('ignores waits inside simulated events', async () => {
    const { time, waits, owner, later } = ticking()
    const steps: number[] = []
    const loop = async (): Promise<void> => {
      for (;;) {
        await waits.follow(owner, 'call', later(100))
        steps.push(time.now)
      }
    }
    time.at(10, () => void loop())
    await waits.follow(owner, 'call', later(350))
    await still(time)
    assert.equal(time.now, 350)
    assert.deepEqual(steps, [110, 210, 310])
  })

  it('ignores waits on crashed nodes', async () => {
    const { time, waits, owner, later } = ticking()
    void waits.follow(owner, 'call', new Promise(() => {}))
    void waits.follow(owner, 'reading', new Promise(() => {}))
    await waits.follow({}, 'call', later(1_500))
    waits.forget(owner)
    void waits.follow(owner, 'call', new Promise(() => {}))
    await still(time)
    assert.equal(time.now, 1_500)
  })
})
