import assert from 'node:assert/strict'
import { DEFAULT_LIMITS } from '../../src/pubsub/common/limits.ts'
import { collect, createTestMesh, message, type TestNode } from './mesh.ts'

const AT_MOST_ONCE = { delivery: 'at-most-once' } as const
const small = { highWatermark: 20, lowWatermark: 5, maxQueue: { messages: 40, bytes: 2 ** 20 } }
/** The initial credit must be below the message count. The default is 1,024 frames. */
const window = { frames: 1_024, bytes: 2 ** 20 }
const MANY = 3_000
const log = {
  ...DEFAULT_LIMITS.log,
  recent: { messages: 500, bytes: 2 ** 20 },
  retention: { ...DEFAULT_LIMITS.log.retention, messages: 500 }
}

/** Publishes messages sequentially. */
function stream({ pubsub, place }: TestNode, count: number): { done: number; finished: Promise<void> } {
  const progress = { done: 0, finished: Promise.resolve() }
  progress.finished = (async () => {
    for (let i = 0; i < count; i++) {
      await pubsub.publish(message('n', i))
      progress.done++
      // Advance time so that each message gets its own frame.
      await new Promise<void>((resolve) => place.clock.after(1, resolve))
    }
  })()
  return progress
}

describe('a slow subscriber', () => {
  it('with overflow reject slows its publisher, and no subscription loses messages [slow]', async () => {
    const mesh = await createTestMesh(3, { window, limits: { stall: 60_000 } })
    const [a, b, c] = mesh.nodes
    const slow = b!.pubsub.subscribe('n', { ...small, overflow: 'reject' }, 'slow')
    const fast = b!.pubsub.subscribe('n', AT_MOST_ONCE)
    const elsewhere = c!.pubsub.subscribe('n', AT_MOST_ONCE)
    await mesh.world.time.run(Promise.all([slow.ready, fast.ready, elsewhere.ready]), 5_000)
    const lists = [fast, elsewhere].map(collect)
    const progress = stream(a!, MANY)
    await mesh.world.time.advance(3_000)
    assert.ok(progress.done < 1_500, `the publisher went on: ${progress.done}`)
    assert.equal(slow.stats().dropped, 0)
    assert.ok(b!.events.some((event) => event.kind === 'slow-consumer' && event.owner === 'slow' && !event.released))
    const late = collect(slow)
    await mesh.world.time.run(progress.finished, 60_000)
    await mesh.world.time.advance(1_000)
    const expected = Array.from({ length: MANY }, (_, i) => i)
    for (const list of [...lists, late])
      assert.deepEqual(
        list.map(({ data }) => data),
        expected
      )
    await mesh.stop()
  })

  it('that rejects blocks its publisher until the stall timeout, then sheds [slow]', async () => {
    const mesh = await createTestMesh(2, { window, limits: { stall: 2_000 } })
    const [a, b] = mesh.nodes
    const slow = b!.pubsub.subscribe('n', { ...small, overflow: 'reject' }, 'slow')
    const fast = b!.pubsub.subscribe('n', AT_MOST_ONCE)
    await mesh.world.time.run(Promise.all([slow.ready, fast.ready]), 5_000)
    const read = collect(fast)
    const progress = stream(a!, MANY)
    await mesh.world.time.run(progress.finished, 60_000)
    await mesh.world.time.advance(1_000)
    assert.equal(read.length, MANY)
    const { queued, dropped } = slow.stats()
    assert.equal(queued + dropped, MANY)
    assert.ok(dropped > 0 && queued > 40)
    const rest = collect(slow)
    await mesh.world.time.advance(1_000)
    assert.equal(rest.length, queued)
    await a!.pubsub.publish(message('n', 'again'))
    await mesh.world.time.advance(1_000)
    assert.equal(rest.at(-1)!.data, 'again')
    assert.ok(b!.events.some((event) => event.kind === 'slow-consumer' && event.released))
    await mesh.stop()
  })

  it('on the publishing node slows the publisher the same way', async () => {
    const mesh = await createTestMesh(1)
    const { pubsub } = mesh.nodes[0]!
    const slow = pubsub.subscribe('n', { ...small, overflow: 'reject' })
    const progress = stream(mesh.nodes[0]!, 100)
    await mesh.world.time.advance(1_000)
    assert.equal(progress.done, 20)
    await assert.rejects(pubsub.publish(message('n', 0), { timeout: 0 }), { code: 'ERR_BACKPRESSURE' })
    const timed = pubsub.publish(message('n', 0), { timeout: 100 })
    await assert.rejects(mesh.world.time.run(timed, 1_000), { code: 'ERR_TIMEOUT' })
    const other = await pubsub.publish(message('other', 0), { timeout: 0 })
    assert.equal(other.path, 'local')
    const read = collect(slow)
    await mesh.world.time.run(progress.finished, 5_000)
    assert.deepEqual(
      read.map(({ data }) => data),
      Array.from({ length: 100 }, (_, i) => i)
    )
    await mesh.stop()
  })

  it('makes unawaited publishes fail when the buffer is full', async () => {
    const mesh = await createTestMesh(1, { limits: { waitingBytes: 10_000 } })
    const { pubsub } = mesh.nodes[0]!
    const slow = pubsub.subscribe('n', { ...small, overflow: 'reject' })
    const outcomes: Record<string, number> = {}
    const all = Array.from({ length: 200 }, (_, i) =>
      pubsub.publish(message('n', i)).then(
        () => (outcomes.sent = (outcomes.sent ?? 0) + 1),
        ({ code }) => (outcomes[code] = (outcomes[code] ?? 0) + 1)
      )
    )
    const read = collect(slow)
    await mesh.world.time.run(Promise.all(all), 5_000)
    assert.ok(outcomes.ERR_QUEUE_FULL! > 100, JSON.stringify(outcomes))
    assert.equal(read.length, outcomes.sent)
    await mesh.stop()
  })

  for (const where of ['on another node', 'on the publishing node']) {
    it(`at least once ${where} blocks at a full log for a limited time if unread, then reports the gap [slow]`, async () => {
      const mesh = await createTestMesh(2, { window, limits: { log } })
      const [a, b] = mesh.nodes
      const home = where === 'on another node' ? b! : a!
      const slow = home.pubsub.subscribe('n', { ...small, delivery: 'at-least-once' }, 'slow')
      const other = b!.pubsub.subscribe('n', { delivery: 'at-least-once' })
      await mesh.world.time.run(Promise.all([slow.ready, other.ready]), 5_000)
      const read = collect(other)
      const progress = stream(a!, MANY)
      const messages = slow[Symbol.asyncIterator]()
      let taken = 0
      for (; taken < 10; taken++) {
        // The publisher waits as long as the reader makes progress.
        assert.equal((await mesh.world.time.run(messages.next(), 1_000)).value!.data, taken)
        await mesh.world.time.advance(1_000)
      }
      assert.ok(progress.done < 500, `the publisher went on: ${progress.done}`)
      await mesh.world.time.run(progress.finished, 60_000)
      await mesh.world.time.advance(1_000)
      assert.equal(read.length, MANY)
      const next = async () => (await mesh.world.time.run(messages.next(), 1_000)).value!.data
      const readToGap = async () => {
        for (; ; taken++) assert.equal(await next(), taken)
      }
      const { code, details } = await readToGap().catch((error) => error)
      assert.deepEqual([code, details?.publisher, details?.reason], ['ERR_GAP', a!.peer, 'evicted'])
      for (taken += details.messages; taken < MANY; taken++) assert.equal(await next(), taken)
      await a!.pubsub.publish(message('n', 'again'))
      assert.equal((await mesh.world.time.run(messages.next(), 1_000)).value!.data, 'again')
      await mesh.stop()
    })
  }

  for (const delivery of ['at-most-once', 'at-least-once'] as const) {
    it(`that hangs does not block a publisher indefinitely: ${delivery} [slow]`, async () => {
      const mesh = await createTestMesh(3, { window, limits: { stall: 2_000 }, timeout: 1e9 })
      const [a, b, c] = mesh.nodes
      const dead = b!.pubsub.subscribe('n', { delivery })
      const alive = c!.pubsub.subscribe('n', { delivery })
      await mesh.world.time.run(Promise.all([dead.ready, alive.ready]), 5_000)
      const read = collect(alive)
      mesh.world.crash('node-1', { silent: true })
      const progress = stream(a!, MANY)
      await mesh.world.time.run(progress.finished, 60_000)
      await mesh.world.time.advance(1_000)
      assert.equal(read.length, MANY)
      const isDropped = a!.events.some((event) => event.kind === 'undelivered' && event.peer === b!.peer)
      assert.equal(isDropped, delivery === 'at-most-once')
    })
  }
})
