import assert from 'node:assert/strict'
import { TopicCache } from '../../../src/pubsub/core/cache.ts'
import { InterestTable, readChannels, readCursorInterest, readInterest } from '../../../src/pubsub/core/interest.ts'
import { chooseRoute, type Targets } from '../../../src/pubsub/core/route.ts'

const entry = (pattern: string, count = 1, linked = false) => ({ pattern, count, linked })

describe('interest', () => {
  it('sums up the subscriptions of each peer over all patterns that match', () => {
    const table = new InterestTable()
    table.set('b', 'subscription/0', entry('orders.*', 2))
    table.set('b', 'subscription/1', entry('orders.>', 3, true))
    table.set('a', 'subscription/0', entry('orders.eu'))
    table.set('c', 'subscription/0', entry('alerts.>'))
    table.setChannels('b', new Set([7]))
    assert.deepEqual(table.match('orders.eu'), [
      { peer: 'a', subscribers: 1, linked: false, channels: new Set() },
      { peer: 'b', subscribers: 5, linked: true, channels: new Set([7]) }
    ])
    table.set('b', 'subscription/1', undefined)
    table.removePeer('a')
    assert.deepEqual(
      table.match('orders.eu').map(({ peer, subscribers }) => [peer, subscribers]),
      [['b', 2]]
    )
    table.removePeer('b')
    table.removePeer('c')
    assert.equal(table.patterns, 0)
  })

  it('keeps a pattern that is withdrawn under only one of its keys', () => {
    const table = new InterestTable()
    table.set('a', '0', entry('x.*', 1))
    table.set('a', '1', entry('x.*', 2, true))
    table.set('a', '1', undefined)
    assert.deepEqual(table.match('x.y'), [{ peer: 'a', subscribers: 1, linked: false, channels: new Set() }])
    table.set('a', '0', undefined)
    assert.deepEqual([table.match('x.y'), table.patterns], [[], 0])
  })

  it('increments its generation on changes', () => {
    const table = new InterestTable()
    const before = table.generation
    table.set('a', '0', entry('x'))
    assert.notEqual(table.generation, before)
    table.set('a', '1', entry('y'))
    table.set('a', '1', entry('y', 9))
    assert.equal(table.patterns, 2)
  })

  it('ignores invalid announcements of cursors', () => {
    const valid = { pattern: 'a.>', agent: 'audit', name: 'all', kind: 'durable', seeks: true }
    assert.deepEqual(readCursorInterest(valid), valid)
    const changes = [
      { pattern: 'a..b' },
      { kind: 'other' },
      { agent: undefined },
      { name: 5 },
      { name: 'x'.repeat(1_025) }
    ]
    for (const value of [undefined, null, 5, {}, ...changes.map((change) => ({ ...valid, ...change }))])
      assert.equal(readCursorInterest(value), undefined)
  })

  it('ignores invalid announcements', () => {
    assert.deepEqual(readInterest({ pattern: 'a.>', count: 2 }), entry('a.>', 2))
    for (const value of [
      undefined,
      null,
      5,
      {},
      { pattern: 'a..b', count: 1 },
      { pattern: 'a', count: 0 },
      { pattern: 'a', count: 1.5 },
      { pattern: 'a', count: 1e9 }
    ]) {
      assert.equal(readInterest(value), undefined)
    }
    assert.deepEqual(readChannels([1, 63, 64, -1, 'x', 1]), new Set([1, 63]))
    assert.deepEqual(readChannels('x'), new Set())
  })
})

describe('route', () => {
  const intern = (peers: string[]): Targets => ({ peers })
  const peers = (count: number, settled: boolean, linked = false) =>
    Array.from({ length: count }, (_, i) => ({
      peer: `p${i}`,
      subscribers: 1,
      linked,
      channels: new Set(settled ? [3] : [])
    }))
  const limits = { directFanout: 10, hysteresis: 0.5 }
  const choose = (interested: ReturnType<typeof peers>, before = false, partial = false) =>
    chooseRoute(interested, 3, before, partial, limits, intern)

  it('switches to broadcast above the fanout, with hysteresis', () => {
    assert.equal(choose(peers(10, true)).broadcast, false)
    assert.equal(choose(peers(11, true)).broadcast, true)
    assert.equal(choose(peers(6, true), true).broadcast, true)
    assert.equal(choose(peers(5, true), true).broadcast, false)
  })

  it('uses links for peers that the channel does not serve', () => {
    const interested = [
      ...peers(11, true),
      { peer: 'new', subscribers: 1, linked: false, channels: new Set<number>() },
      { peer: 'slow', subscribers: 1, linked: true, channels: new Set([3]) }
    ]
    const route = choose(interested)
    assert.deepEqual(route.linked.peers, ['new', 'slow'])
    assert.equal(route.gossiped.length, 11)
    assert.equal(route.subscribers, 13)
  })

  it('uses links until subscribers join the channel, and broadcasts with a partial view', () => {
    assert.equal(choose(peers(40, false)).broadcast, false)
    assert.equal(choose(peers(2, false), false, true).broadcast, true)
  })
})

describe('topic cache', () => {
  it('evicts the oldest entry and ignores other generations', () => {
    const cache = new TopicCache<number>(2)
    cache.set('a', 1, 10)
    cache.set('b', 1, 20)
    cache.set('c', 1, 30)
    assert.equal(cache.size, 2)
    assert.equal(cache.get('a', 1), undefined)
    assert.equal(cache.get('b', 1), 20)
    assert.equal(cache.get('b', 2), undefined)
    assert.equal(cache.stale('b'), 20)
  })
})
