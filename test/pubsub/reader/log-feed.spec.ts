import assert from 'node:assert/strict'
import { DEFAULT_LIMITS } from '../../../src/pubsub/common/limits.ts'
import { SteadyClock } from '../../../src/pubsub/common/steady-clock.ts'
import { LogFeed, type LogFeedComponents } from '../../../src/pubsub/reader/log-feed.ts'
import type { ReliableSubscription } from '../../../src/pubsub/subscription/reliable-subscription.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

const DAY = 86_400_000
const HEADER = { session: 1, log: 7, isStored: true, isEnding: false, history: [] }
const LINK = {}

/** The feed of a subscription with `from: 'now'`, and what it has told its publishers and its application. */
function feedOf(time = new VirtualTime()) {
  const [seeks, forgotten, gaps]: [unknown[], string[], unknown[]] = [[], [], []]
  const components = {
    clock: time.clock(),
    steady: new SteadyClock(time.clock()),
    view: { learnsLate: (publisher: string) => publisher === 'late' },
    limits: DEFAULT_LIMITS,
    emit() {},
    added() {}
  } as unknown as LogFeedComponents
  components.answer = (source) => {
    const answer = feed.answerOf(source, LINK)
    if (answer !== undefined && 'start' in answer) seeks.push([answer.start, answer.value])
  }
  components.removed = ({ publisher }) => forgotten.push(publisher)
  const missed = (_publisher: string, reason: string, messages: number) => gaps.push([reason, messages])
  const subscription = { created: 0, isFullFor: () => false, missed } as unknown as ReliableSubscription
  const feed = new LogFeed(components, 1, subscription, { kind: 'now', value: 0, publisher: undefined }, undefined)
  return { feed, seeks, forgotten, gaps }
}

describe("a subscription's feed", () => {
  it('seeks once when frames do not continue from its position', () => {
    const { feed, seeks } = feedOf()
    feed.follow('a', HEADER, 3, LINK)!.receive(4, undefined)
    for (const after of [6, 7, 4]) assert.equal(feed.follow('a', HEADER, after, LINK), undefined)
    assert.deepEqual(seeks, [['position', 4]])
    feed.notice('a', HEADER, { id: 1, kind: 'started', after: 4, to: 4, messages: 0 }, LINK)
    assert.ok(feed.follow('a', HEADER, 4, LINK))
  })

  it('seeks when the publisher has restarted', () => {
    const { feed, seeks } = feedOf()
    feed.follow('a', HEADER, 3, LINK)
    assert.equal(feed.follow('a', { ...HEADER, session: 2 }, 3, LINK), undefined)
    assert.deepEqual(seeks, [['position', 3]])
  })

  it('seeks its creation in the log of a publisher that heard of it late', () => {
    const { feed, seeks } = feedOf()
    assert.equal(feed.follow('late', HEADER, 3, LINK), undefined)
    assert.deepEqual(seeks, [['creation', 0]])
  })

  it('reports evicted entries, and does not pass the gap before the application has seen it', () => {
    const { feed, gaps } = feedOf()
    const source = feed.follow('a', HEADER, 2, LINK)!
    feed.notice('a', HEADER, { id: 1, kind: 'evicted', after: 2, to: 5, messages: 3 }, LINK)
    assert.deepEqual([gaps, source.position], [[['evicted', 3]], 4])
    feed.settled({ publisher: 'a', epoch: 7, sequence: 5, time: 0 })
    assert.equal(source.position, 5)
  })

  it('forgets a departed publisher after its retention, and treats it as new if it returns', async () => {
    const time = new VirtualTime()
    const { feed, forgotten } = feedOf(time)
    feed.down(feed.follow('a', HEADER, 7, LINK)!, true)
    // Positions expire when another publisher leaves.
    await time.advance(13 * DAY)
    feed.down(feed.follow('b', HEADER, 0, LINK)!, true)
    assert.deepEqual(forgotten, [])
    await time.advance(2 * DAY)
    feed.down(feed.follow('c', HEADER, 0, LINK)!, true)
    assert.deepEqual(forgotten, ['a'])
    assert.equal(feed.follow('a', HEADER, 20, LINK)?.received, 20)
  })
})
