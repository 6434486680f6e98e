import assert from 'node:assert/strict'
import { WindowBudget } from '../../../src/base/core/flow/adaptive-window.ts'
import { DEFAULT_LIMITS } from '../../../src/pubsub/common/limits.ts'
import { ReliableStream, type ReliableStreamComponents } from '../../../src/pubsub/reliable/reliable-stream.ts'
import { linkHosts } from '../../links/fixtures.ts'

const BATCH = new Uint8Array(1_024)
const SPAN = { before: 0, last: 0, numbers: new Uint8Array(0) }

/** A stream with a minimum window of 16 batches. */
async function streamTo({ roundTrip = 100, budget = new WindowBudget() }) {
  const { time, a } = await linkHosts(1)
  const components = {
    clock: a.place.clock,
    links: { budget, roundTripTo: () => roundTrip },
    outbound: { ready: () => true, offer: () => true },
    limits: { ...DEFAULT_LIMITS, windowBytes: 16 * BATCH.length },
    stats: { batches: { direct: 0 }, bytes: { direct: 0 } },
    view: { isAbsent: () => false },
    epoch: 1,
    log: () => ({ epoch: 1, began: 0, newest: 0 })
  } as unknown as ReliableStreamComponents
  const stream = new ReliableStream('reader', 1, components, () => 0)
  let pushed = 0
  /** Fills the window in each of `count` round trips. Returns the number of batches in the last one. */
  const rounds = async (count: number, lag = 0): Promise<number> => {
    let before = pushed
    for (let i = 0; i < count; i++) {
      for (before = pushed; !stream.isFullWith(0); pushed++) stream.push(BATCH, 0, 0, SPAN)
      await time.advance(roundTrip)
      stream.acknowledged({ epoch: 1, stream: 1, received: pushed, taken: pushed - lag })
    }
    return pushed - before
  }
  return { time, stream, budget, rounds }
}

describe('the window of an at-least-once topic', () => {
  it('grows fourfold on a long path, and stays that large', async () => {
    const { rounds } = await streamTo({})
    assert.deepEqual([await rounds(4), await rounds(30)], [64, 64])
  })

  it('stays fixed on a short path, without a budget and for a slow subscription', async () => {
    for (const options of [{ roundTrip: 2 }, { budget: new WindowBudget(0) }])
      assert.equal(await (await streamTo(options)).rounds(4), 16)
    assert.equal(await (await streamTo({})).rounds(4, 1), 15)
  })

  it('returns its budget when it is idle or stopped', async () => {
    const { time, stream, budget, rounds } = await streamTo({})
    await rounds(4)
    await time.advance(1_000)
    assert.equal(budget.used, 0)
    assert.equal(await rounds(4), 64)
    stream.stop()
    assert.equal(budget.used, 0)
  })
})
