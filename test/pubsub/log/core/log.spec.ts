import assert from 'node:assert/strict'
import fc from 'fast-check'
import type { Entries, LogEntry } from '../../../../protocols/publish-subscribe/messages.ts'
import { covers, matches } from '../../../../src/base/core/topic-pattern.ts'
import { LogCursor } from '../../../../src/pubsub/log/core/log-cursor.ts'
import { LogReader } from '../../../../src/pubsub/log/core/log-reader.ts'
import { LogTail } from '../../../../src/pubsub/log/core/log-tail.ts'
import { Retention } from '../../../../src/pubsub/log/core/retention.ts'

const entry = (sequence: number, size = 10): LogEntry => ({
  sequence,
  time: sequence * 1_000,
  topic: 'a',
  bytes: new Uint8Array(size)
})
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
    const recent = new LogTail({ messages: 10, bytes: 55 })
    for (let i = 1; i <= 100; i++) recent.push(i, i, 'a', new Uint8Array(10))
    assert.equal(recent.base, 95)
    assert.deepEqual(numbers(recent.between(95, 99, 1_000)), range(96, 100))
    assert.deepEqual(numbers(recent.between(97, 100, 11)), [98, 99])
    recent.push(101, 0, 'a', new Uint8Array(500))
    assert.deepEqual([recent.base, numbers(recent.between(100, 101, 1))], [100, [101]])
  })

  it('truncates entries whose write failed', () => {
    const recent = new LogTail({ messages: 10, bytes: 1_000 })
    for (let i = 1; i <= 5; i++) recent.push(i, i, 'a', new Uint8Array(10))
    recent.truncate(3)
    recent.push(4, 4, 'a', new Uint8Array(10))
    assert.deepEqual(numbers(recent.between(0, 9, 1_000)), [1, 2, 3, 4])
  })
})

describe('retention', () => {
  it('expires the last record too', () => {
    const retention = new Retention({ messages: 1e9, bytes: 1e9, age: 1_000 })
    for (let i = 1; i <= 3; i++) retention.add(i, i, 'a', 100)
    const expired = (now: number) => retention.expire(now, 4).map(({ last }) => last)
    assert.deepEqual(expired(1_003), [])
    assert.deepEqual(expired(1_004), [3])
    retention.add(4, 2_000, 'a', 100)
    assert.deepEqual([expired(2_000), retention.before(0)], [[], 3])
  })

  const kept = (bounds: Partial<{ messages: number; bytes: number; age: number }>, count: number) => {
    const retention = new Retention({ messages: 1e9, bytes: 1e9, age: 1e9, ...bounds })
    for (let i = 1; i <= count; i++) retention.add(i, i * 1_000, 'a', 100)
    retention.expire(count * 1_000, count)
    retention.dropThrough(retention.excess(1, count)?.step.last ?? 0)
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

describe('a cursor', () => {
  it('never passes an unsettled entry', () => {
    fc.assert(
      fc.property(fc.shuffledSubarray(range(1, 30), { minLength: 0 }), (settled) => {
        const cursor = new LogCursor(0)
        for (const sequence of range(1, 30)) cursor.delivered(sequence)
        cursor.passed(40)
        const done = new Set<number>()
        for (const sequence of settled) {
          cursor.settled(sequence)
          done.add(sequence)
          const open = range(1, 30).find((one) => !done.has(one))
          assert.equal(cursor.position, open === undefined ? 40 : open - 1)
        }
      })
    )
  })

  it('passes a million entries that settle behind an unsettled one [slow]', () => {
    const cursor = new LogCursor(0)
    cursor.delivered(1)
    for (let entry = 2; entry <= 1_000_000; entry++) {
      cursor.delivered(entry)
      cursor.settled(entry)
    }
    assert.equal(cursor.position, 0)
    cursor.settled(1)
    assert.equal(cursor.position, 1_000_000)
  })
})

describe('a reader of a log', () => {
  const capacity = { messages: 4, bytes: 1_000 }
  const answer = (after: number, to: number, entries: LogEntry[], turn = 1, epoch = 7): Entries => ({
    reader: 1,
    turn,
    epoch,
    first: 1,
    last: to,
    after,
    to,
    entries
  })
  const reader = (beginning: 'start' | 'sequence' = 'start', value = 0) =>
    new LogReader(1, 'p', 'a', { beginning, value }, undefined)

  it('grants credit for its capacity, and more as entries settle', () => {
    const one = reader()
    assert.deepEqual([one.open(capacity).messages, one.open(capacity).turn], [4, 2])
    assert.equal(one.take(answer(0, 2, [entry(1)], 1)), undefined)
    assert.ok(
      one.take(
        answer(
          0,
          4,
          range(1, 5).map((i) => entry(i)),
          2
        )
      )
    )
    assert.equal(one.due(capacity), false)
    one.settle(7, 1, { messages: 1, bytes: 10 })
    assert.equal(one.due(capacity), true)
    const { messages, beginning, value } = one.renew(capacity)
    assert.deepEqual({ messages, beginning, value }, { messages: 5, beginning: 'more', value: 4 })
    assert.deepEqual(one.position, { epoch: 7, sequence: 1 })
    assert.equal(one.open(capacity).messages, 1)
  })

  it('reports gaps and a replaced log', () => {
    const one = reader()
    one.open(capacity)
    one.take(answer(0, 2, [entry(1), entry(2)]))
    assert.equal(one.take(answer(5, 6, [entry(6)]))!.missing, 3)
    for (const sequence of [1, 2]) one.settle(7, sequence, { messages: 1, bytes: 10 })
    // The gap notice is unsettled, so it would be repeated.
    assert.equal(one.position!.sequence, 4)
    one.settle(7, 5, { messages: 0, bytes: 0 })
    assert.equal(one.position!.sequence, 5)
    const { restarted, missing } = one.take(answer(9, 10, [entry(10)], 1, 8))!
    assert.deepEqual({ restarted, missing }, { restarted: true, missing: 9 })
    const lost = one.take(answer(4, 5, [entry(5)], 1, 8))!
    assert.deepEqual([lost.restarted, lost.missing], [true, 0])
  })

  it('reports a gap if its start number has been trimmed', () => {
    const one = reader('sequence', 3)
    one.open(capacity)
    assert.equal(one.take(answer(9, 10, [entry(10)]))!.missing, 7)
  })
})
