import assert from 'node:assert/strict'
import fc from 'fast-check'
import type { LogEntry } from '../../../../protocols/publish-subscribe/messages.ts'
import { covers, matches } from '../../../../src/base/core/topic-pattern.ts'
import { LogTail } from '../../../../src/pubsub/log/core/log-tail.ts'
import { Retention } from '../../../../src/pubsub/log/core/retention.ts'

const numbers = (entries: readonly LogEntry[]) => entries.map(({ sequence }) => sequence)
const range = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i)

describe('patterns', () => {
  const token = fc.constantFrom('a', 'b')
  const topic = fc.array(token, { minLength: 1, maxLength: 4 }).map((tokens) => tokens.join('.'))
  const pattern = fc
    .tuple(fc.array(fc.constantFrom('a', 'b', '*'), { minLength: 1, maxLength: 3 }), fc.boolean())
    .map(([tokens, tail]) => (tail ? [...tokens, '>'] : tokens).join('.'))

  it('match the same topics as their regular expressions', () => {
    fc.assert(
      fc.property(pattern, topic, (pattern, topic) => {
        const text = pattern.replaceAll('.', '\\.').replaceAll('*', '[^.]+').replace(/>$/, '.+')
        assert.equal(matches(pattern, topic), new RegExp(`^${text}$`).test(topic))
      })
    )
  })

  it('that cover another pattern match all of its topics', () => {
    fc.assert(
      fc.property(pattern, pattern, topic, (wide, narrow, topic) => {
        if (covers(wide, narrow) && matches(narrow, topic)) assert.ok(matches(wide, topic))
      })
    )
    assert.ok(covers('>', 'a.*.>') && covers('a.>', 'a.*') && covers('a.*', 'a.b') && covers('a', 'a'))
    assert.ok(!covers('a.*', 'a.>') && !covers('a.b', 'a.*') && !covers('a.>', 'a') && !covers('*', '>'))
  })
})

describe('a log tail', () => {
  it('holds all entries above its base, within its limits', () => {
    const recent = new LogTail({ messages: 10, bytes: 55 }, () => true)
    for (let i = 1; i <= 100; i++) recent.push(i, i, 'a', new Uint8Array(10))
    assert.equal(recent.base, 95)
    assert.deepEqual(numbers(recent.above(95, 1_000)), range(96, 101))
    assert.deepEqual(numbers(recent.above(97, 11)), [98, 99])
    recent.push(101, 0, 'a', new Uint8Array(500))
    assert.deepEqual([recent.base, numbers(recent.above(100, 1))], [100, [101]])
  })

  it('exceeds its limits until its evictor lets the oldest entries go', () => {
    let released = 0
    const recent = new LogTail({ messages: 10, bytes: 1_000 }, ({ last }) => last <= released)
    for (let i = 1; i <= 30; i++) recent.push(i, i, 'a', new Uint8Array(10))
    assert.deepEqual(numbers(recent.above(0, 1_000)), range(1, 31))
    released = 12
    recent.trim()
    assert.equal(recent.base, 12)
  })
})

describe('retention', () => {
  it('expires the last record too', () => {
    const retention = new Retention({ messages: 1e9, bytes: 1e9, age: 1_000 })
    for (let i = 1; i <= 3; i++) retention.add(i, i, 'a', 100)
    assert.equal(retention.expired(1_003, 4), undefined)
    assert.equal(retention.expired(1_004, 4)?.last, 3)
    retention.dropThrough(3)
    retention.add(4, 2_000, 'a', 100)
    assert.deepEqual([retention.expired(2_000, 4), retention.before(0)], [undefined, 3])
  })

  const kept = (bounds: Partial<{ messages: number; bytes: number; age: number }>, count: number) => {
    const retention = new Retention({ messages: 1e9, bytes: 1e9, age: 1e9, ...bounds })
    for (let i = 1; i <= count; i++) retention.add(i, i * 1_000, 'a', 100)
    const next = () => retention.expired(count * 1_000, count) ?? retention.excess(1, count)
    for (let step = next(); step !== undefined; step = next()) retention.dropThrough(step.last)
    return { retention, oldest: retention.before(0) + 1 }
  }

  it('keeps within 1/64 of its limits', () => {
    assert.equal(kept({ messages: 640 }, 100).oldest, 1)
    for (const bounds of [{ messages: 640 }, { bytes: 64_000 }, { age: 640_000 }]) {
      const { oldest } = kept(bounds, 5_000)
      assert.ok(oldest >= 4_349 && oldest <= 4_371, `${JSON.stringify(bounds)}: ${oldest}`)
    }
  })

  it('finds a sequence number below all records from a given time', () => {
    const { retention } = kept({ messages: 640 }, 5_000)
    for (const time of [0, 4_500_000, 4_999_000, 9e9]) {
      const before = retention.before(time)
      assert.ok(before * 1_000 < Math.max(time, 4_371_000), `${time}: ${before}`)
    }
    assert.ok(retention.before(4_900_000) > 4_850)
  })
})
