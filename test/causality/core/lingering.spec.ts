import assert from 'node:assert/strict'
import { decodeStamp } from '../../../protocols/causality/block-decoder.ts'
import { encodeStamp } from '../../../protocols/causality/block-encoder.ts'
import { DestinationKind, deliveryPathOf, MAX_ENTRIES } from '../../../protocols/causality/constants.ts'
import { CausalOrder } from '../../../src/causality/core/order.ts'
import type { CausalEffect } from '../../../src/causality/core/types.ts'

type Order = CausalOrder<string>

const LATE = { kind: 'gap', producer: 'a', number: 1, reason: 'late' }

function host(self: string, topics: string[] = []): Order {
  return new CausalOrder({
    self,
    epoch: 1,
    wants: (_kind, topic) => topics.includes(topic),
    alive: () => true,
    isConnected: () => true,
    wallLead: () => 0,
    random: () => 0,
    retained: () => false,
    unreceived: () => Number.POSITIVE_INFINITY
  })
}

function publish({ sending }: Order, topic: string, now: number, kind: DestinationKind = DestinationKind.broadcast) {
  const target = sending.destination(kind, topic)
  const block = encodeStamp(kind, sending.stampMany(target))
  sending.published(target, [], [], now)
  return { block, source: { kind, way: deliveryPathOf(kind), topic, producer: sending.self, timestamp: now } }
}

function arrive(order: Order, { block, source }: ReturnType<typeof publish>, now: number): CausalEffect<string>[] {
  const effects: CausalEffect<string>[] = []
  order.arrivePublication(decodeStamp(block).stamp, source, source.topic, 1, now, effects)
  return effects
}

/** Answers the clock queries that are due, and returns the gaps. */
function checkClocks(order: Order, now: number): CausalEffect<string>[] {
  const effects: CausalEffect<string>[] = []
  order.handle({ kind: 'tick' }, now, effects)
  for (const { peer, query } of effects.filter((effect) => effect.kind === 'clock-query'))
    order.handle({ kind: 'clock', peer, answer: { token: query.token, time: now } }, now, effects)
  return effects.filter(({ kind }) => kind === 'gap')
}

describe('core/causality: lingering broadcasts', () => {
  it('are few, and only one publication of a topic carries them', () => {
    const a = host('a')
    for (let i = 0; i < 20; i++) publish(a, `t${i}`, 0)
    a.handle({ kind: 'tick' }, 4_000, [])
    assert.equal(a.active, false)
    assert.equal(decodeStamp(publish(a, 'busy', 4_000).block).stamp.count, 8)
    assert.equal(decodeStamp(publish(a, 'busy', 4_000).block).stamp.count, 1)
  })

  it('never fill the history', () => {
    const a = host('a')
    publish(a, 'old', 0)
    a.handle({ kind: 'tick' }, 4_000, [])
    for (let i = 0; i < MAX_ENTRIES; i++) publish(a, `t${i}`, 4_000)
    assert.equal(a.sending.full, false)
  })

  it('expire, and are not inherited again', () => {
    const [a, b, c] = [host('a'), host('b'), host('c')]
    const first = publish(a, 'old', 0)
    arrive(b, first, 0)
    arrive(c, first, 30_000)
    b.handle({ kind: 'tick' }, 60_000, [])
    arrive(b, publish(c, 'new', 60_000), 60_000)
    assert.deepEqual(
      b.sending.history.entries.map(({ destination }) => destination),
      ['new']
    )
  })

  for (const delay of [0, 2_900, 3_100, 59_000, 61_000, 500_000]) {
    it(`precede an answer that is sent ${delay} ms later, or are reported`, () => {
      const [a, b, c] = [host('a'), host('b'), host('c', ['question'])]
      const question = publish(a, 'question', 0)
      arrive(b, question, 0)
      b.handle({ kind: 'tick' }, delay, [])
      const effects = [...arrive(c, publish(b, 'answer', delay), delay), ...arrive(c, question, delay + 1)]
      const expected = delay < 60_000 ? { kind: 'wait', item: 'answer', crowded: false } : LATE
      assert.deepEqual([...effects, ...checkClocks(c, delay + 1)], [expected])
    })
  }

  it('are reported if they arrive in time, but are overtaken while they are held', () => {
    const [a, b, c, d] = [host('a'), host('b'), host('c', ['cause', 'question']), host('d')]
    const cause = publish(d, 'cause', 0)
    arrive(a, cause, 0)
    const question = publish(a, 'question', 0)
    for (const receiver of [b, c]) arrive(receiver, question, 0)
    b.handle({ kind: 'tick' }, 61_000, [])
    arrive(c, publish(b, 'answer', 61_000), 61_000)
    const effects = arrive(c, cause, 62_000)
    c.release(62_000, effects)
    assert.deepEqual(checkClocks(c, 62_000), [{ ...LATE, producer: 'd' }, LATE])
  })

  it('raise one gap if they arrive after a later message of their publisher', () => {
    const [a, b] = [host('a'), host('b')]
    const [first, second] = [publish(a, 'old', 0), publish(a, 'old', 0)]
    a.handle({ kind: 'tick' }, 60_000, [])
    arrive(b, publish(a, 'new', 60_000, DestinationKind.topic), 60_000)
    assert.deepEqual(arrive(b, first, 61_000), [{ kind: 'gap', producer: 'a', number: 1, reason: 'timeout' }])
    assert.deepEqual(arrive(b, second, 61_000), [])
  })
})
