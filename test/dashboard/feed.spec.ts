import assert from 'node:assert/strict'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Clock } from '../../src/base/ports.ts'
import type { Connection } from '../../src/dashboard/backend.ts'
import { SnapshotFeed } from '../../src/dashboard/feed.ts'

/** A feed whose node yields a snapshot for each second that `advance` lets pass. */
function createFeed() {
  const state = { now: 0, watches: 0, agents: [{ name: 'a', rate: 2, failureRate: 0, running: 1, queued: 3 }] }
  let tick = Promise.withResolvers<void>()
  async function* stream() {
    state.watches++
    try {
      for (; ; await tick.promise) yield { at: state.now, agents: state.agents }
    } finally {
      state.watches--
    }
  }
  const clock = { monotonic: () => state.now } as Clock
  const feed = new SnapshotFeed({ stream } as unknown as Connection, clock, new AbortController().signal)
  async function advance(seconds: number): Promise<void> {
    for (let left = seconds; left > 0; left--) {
      await nextTurn()
      state.now += 1_000
      tick.resolve()
      tick = Promise.withResolvers()
    }
    await nextTurn()
  }
  return { feed, state, advance }
}

describe('SnapshotFeed', () => {
  it('watches the mesh once for all pages, and only while one is open', async () => {
    const { feed, state, advance } = createFeed()
    assert.equal(state.watches, 0)
    await Promise.all([feed.snapshot('first', false), feed.snapshot('second', false)])
    feed.leave('first')
    await advance(5)
    assert.equal(state.watches, 1)
    feed.leave('second')
    await advance(3)
    assert.equal(state.watches, 0)
    assert.equal((await feed.snapshot('third', false)).at, 8_000)
  })

  it('waits longer for a background tab than for a visible one', async () => {
    for (const [hidden, seconds] of [
      [false, 15],
      [true, 90]
    ] as const) {
      const { feed, state, advance } = createFeed()
      await feed.snapshot('page', hidden)
      await advance(seconds - 1)
      assert.equal(state.watches, 1)
      await advance(1)
      assert.equal(state.watches, 0)
    }
  })

  it('reports a node that hangs, until it answers again', async () => {
    const { feed, state, advance } = createFeed()
    await feed.snapshot('page', false)
    state.now += 11_000
    await assert.rejects(feed.snapshot('page', false), { code: 'ERR_TIMEOUT' })
    await advance(1)
    assert.equal((await feed.snapshot('page', false)).at, 12_000)
  })

  it('keeps five minutes of history', async () => {
    const { feed, state, advance } = createFeed()
    for (let minute = 0; minute < 6; minute++) {
      await feed.snapshot('page', true)
      await advance(60)
      state.agents = ['b', 'c'].map((name) => ({ ...state.agents[0]!, name }))
    }
    assert.deepEqual([feed.history.of('a').length, feed.history.of('b').length], [0, 300])
    assert.deepEqual(feed.history.of(undefined).at(-1), { at: 360_000, rate: 4, failureRate: 0, running: 2, queued: 6 })
  })
})
