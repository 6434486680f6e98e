import assert from 'node:assert/strict'
import type { Fetch } from '../../../protocols/publish-subscribe/messages.ts'
import { DEFAULT_LIMITS } from '../../../src/pubsub/common/limits.ts'
import { SteadyClock } from '../../../src/pubsub/common/steady-clock.ts'
import { LogFeed } from '../../../src/pubsub/log/log-feed.ts'
import type { LogStart } from '../../../src/pubsub/log/log-start.ts'
import type { ReliableSubscription } from '../../../src/pubsub/subscription/reliable-subscription.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

/** A subscription among three members, with its fetch requests. */
function feedOf(time: VirtualTime, from: LogStart): { feed: LogFeed; asked: [string, Fetch][]; forgotten: string[] } {
  const forgotten: string[] = []
  const asked: [string, Fetch][] = []
  let id = 0
  const feed = new LogFeed({
    clock: time.clock(),
    steady: new SteadyClock(time.clock()),
    limits: DEFAULT_LIMITS.log,
    pattern: 'a',
    from,
    capacity: { messages: 120, bytes: 1_200 },
    cursors: undefined,
    subscription: {} as ReliableSubscription,
    register: (make) => make(++id),
    unregister: ({ publisher }) => forgotten.push(publisher),
    ask: (peer, fetch) => fetch.turn > 0 && asked.push([peer, fetch]),
    afterAnswers: (timeout, _peers, expired) => time.clock().after(timeout, expired),
    members: () => ['a', 'b', 'c'],
    emit: () => {}
  })
  return { feed, asked, forgotten }
}

describe("a subscription's capacity", () => {
  it('is shared among live publishers only', async () => {
    const { feed, asked } = feedOf(new VirtualTime(), { kind: 'start', value: 0, publisher: undefined })
    const rooms = () => asked.splice(0).map(([peer, { messages, bytes }]) => [peer, messages, bytes])
    void feed.start()
    await new Promise(setImmediate)
    assert.deepEqual(rooms(), [
      ['a', 40, 400],
      ['b', 40, 400],
      ['c', 40, 400]
    ])
    feed.down('b')
    feed.down('c')
    for (let i = 0; i < 50; i++) {
      feed.up(`visitor-${i}`, 0)
      feed.down(`visitor-${i}`)
    }
    asked.length = 0
    feed.up('d', 0)
    assert.deepEqual(
      rooms().filter(([peer]) => peer === 'd'),
      [['d', 60, 600]]
    )
    await feed.close()
  })
})

describe('a departed publisher', () => {
  it('is forgotten after its retention, and treated as new if it returns', async () => {
    const time = new VirtualTime()
    const { feed, asked, forgotten } = feedOf(time, { kind: 'now', value: 0, publisher: undefined })
    void feed.start()
    await new Promise(setImmediate)
    feed.down('b')
    const day = 86_400_000
    const pass = async (days: number): Promise<string[]> => {
      await time.advance(days * day)
      feed.poll()
      return forgotten
    }
    feed.up('d', 0)
    const [, { reader: first, turn }] = asked.at(-1)!
    const told = { reader: first, turn, epoch: 1, first: 1, last: 7, after: 7, to: 7, entries: [] }
    for (const log of feed.logs) log.entries('d', told)
    feed.down('d')
    assert.deepEqual(await pass(1), ['b'], 'it has published nothing')
    assert.deepEqual(await pass(12), ['b'])
    assert.deepEqual(await pass(2), ['b', 'd'])
    asked.length = 0
    feed.up('d', 0)
    const [, { reader, beginning }] = asked.at(-1)!
    assert.notEqual(reader, first)
    assert.equal(beginning, 'time')
    await feed.close()
  })
})

describe('the search for replicas of departed publishers', () => {
  const gone = Array.from({ length: 50 }, (_, i) => ({ publisher: `gone-${i}`, epoch: 1, sequence: 7 }))

  it('backs off, and retries when a possible replica joins [slow]', async () => {
    const time = new VirtualTime()
    const { feed, asked } = feedOf(time, { kind: 'time', value: 0, publisher: undefined, after: gone })
    void feed.start()
    await new Promise(setImmediate)
    const searches = () =>
      asked.splice(0).filter(([, { beginning }]) => beginning === 'digest').length / (3 * gone.length)
    const polls = async (count: number) => {
      for (let i = 0; i < count; i++) {
        feed.poll()
        await time.advance(DEFAULT_LIMITS.log.poll)
      }
      return searches()
    }
    assert.equal(searches(), 1)
    assert.equal(await polls(100), 7)
    assert.equal(await polls(10_000), 4)
    const now = time.clock().now()
    for (let i = 0; i < 10; i++) feed.up('a', now)
    assert.equal(searches(), 0, 'who has begun to live since')
    feed.up('a', 0)
    assert.equal(searches(), 1, 'who was cut off')
    assert.equal(await polls(100), 7)
    await feed.close()
  })
})
