import assert from 'node:assert/strict'
import { BATCH_OVERHEAD, MAX_EVICTED_TOPICS, TOPIC_OVERHEAD } from '../../../protocols/replicated-topics/constants.ts'
import type { BatchSection, Section, TopicRetention } from '../../../protocols/replicated-topics/messages.ts'
import { contentsOf } from '../../../scripts/simulate/scenarios/replicated-topics/replica-observer.ts'
import { SeededRandom } from '../../../scripts/simulate/seeded-random.ts'
import { matches } from '../../../src/base/core/topic-pattern.ts'
import { hasWanted, selectorOf } from '../../../src/pubsub/replicated/core/topic-log.ts'
import { entrySize, finishedOf, TopicTable } from '../../../src/pubsub/replicated/core/topic-table.ts'
import { UnreadCounter } from '../../../src/pubsub/replicated/core/unread-counter.ts'
import { MemoryBudget, SCARCE_BYTES } from '../../../src/pubsub/replicated/leader/memory-budget.ts'
import { PatternWatch } from '../../../src/pubsub/replicated/leader/pattern-watch.ts'
import { decodeTable, encodeTable } from '../../../src/pubsub/replicated/leader/table-snapshot.ts'
import { range } from './kit.ts'

const SEEDS = 20
const STEPS = 60
const TOPICS = ['a.x', 'a.y', 'b.x', 'c']
const PATTERNS = ['>', 'a.>', '*.x', 'c', 'none']
const FOREVER = { age: 1e9, bytes: 1e9 }

function batchOf(topics: readonly string[], session: number, serial: number): BatchSection {
  const spans = [...new Set(topics)].map((key) => {
    return { key, last: topics.lastIndexOf(key), count: topics.filter((topic) => topic === key).length }
  })
  return {
    kind: 'batch',
    publisher: 'p',
    session,
    serial,
    spans,
    fingerprints: [],
    batch: new Uint8Array(topics.length)
  }
}

/** The log as a plain list that forgets nothing, next to the table that it describes. */
class Model {
  table = new TopicTable()
  readonly chance: SeededRandom
  /** By sequence number minus 1. */
  readonly all: { topic: string; time: number; page: number; run: number }[] = []
  readonly released: number[] = []
  /** The retained batches. */
  readonly batches: { end: number; size: number; time: number }[] = []
  evicted = 0
  index = 0
  #time = 0
  #run = 1
  readonly #serials = [0, 0]
  #retention: TopicRetention

  constructor(seed: number) {
    this.chance = new SeededRandom(`table/${seed}`)
    this.#retention = this.chance.pick([FOREVER, { ...FOREVER, age: 30 }, { ...FOREVER, bytes: 12_000 }])
    this.table.log.onReleased = (page) => this.released.push(page)
  }

  /** A new table has version 1, which evicts for size by itself and takes no snapshots. */
  upgrade(): void {
    this.#retention = { ...this.#retention, bytes: FOREVER.bytes }
    this.step([{ kind: 'forget', fingerprints: [] }])
  }

  /** Applies some batches, including repeated and overtaken ones, with a clock that may be behind. */
  step(others: readonly Section[] = []): void {
    const { chance, batches } = this
    const time = Math.max(0, this.#time + chance.below(12) - 3)
    this.#time = Math.max(this.#time, time)
    this.index++
    if (chance.happens(0.1)) this.#run++
    const sections = range(0, chance.below(4)).map(() => this.#batch())
    this.table.apply(
      { time, run: this.#run, retention: this.#retention, sections: [...others, ...sections] },
      this.index
    )
    const isTooLarge = (): boolean =>
      batches.length > 1 && batches.reduce((sum, { size }) => sum + size, 0) > this.#retention.bytes
    while (batches.length > 0 && (this.#time - batches[0]!.time >= this.#retention.age || isTooLarge()))
      this.evicted = batches.shift()!.end
  }

  #batch(): BatchSection {
    const { chance } = this
    const session = chance.below(2)
    const serial = Math.max(1, this.#serials[session]! + chance.pick([1, 1, 1, 2, 0, -1]))
    const topics = range(0, chance.below(5)).map(() => chance.pick(TOPICS))
    const section = batchOf(topics, session, serial)
    if (serial <= this.#serials[session]!) return section
    this.#serials[session] = serial
    for (const topic of topics) this.all.push({ topic, time: this.#time, page: this.index, run: this.#run })
    const size = section.spans.reduce(
      (sum, { key }) => sum + key.length + TOPIC_OVERHEAD,
      topics.length + BATCH_OVERHEAD
    )
    if (topics.length > 0) this.batches.push({ end: this.all.length, size, time: this.#time })
    return section
  }

  /** The matching publications in `(after, to]`. */
  count(pattern: string, after: number, to = this.all.length): number {
    return this.all.slice(after, to).filter(({ topic }) => matches(pattern, topic)).length
  }
}

/** Runs `check` after each step of each seed. `begin` may return the other sections of the next command. */
function forEachStep(begin: (model: Model) => { sections?(): Section[]; check(): void }): void {
  for (const seed of range(0, SEEDS)) {
    const model = new Model(seed)
    const { sections, check } = begin(model)
    for (const step of range(0, STEPS)) {
      model.step(sections?.())
      try {
        check()
      } catch (cause) {
        throw new Error(`seed ${seed}, step ${step}: ${(cause as Error).message}`, { cause })
      }
    }
  }
}

describe('the index of replicated publications [fast]', () => {
  it('stores each call once, evicts the oldest batches, and releases each page after its last batch', () => {
    forEachStep((model) => ({
      check() {
        const { all, evicted, batches, released, table } = model
        const { log } = table
        const bytes = batches.reduce((sum, { size }) => sum + size, 0)
        assert.deepEqual([log.head, log.first, log.bytes], [all.length, evicted + 1, bytes])
        const needed = new Set(all.slice(evicted).map(({ page }) => page))
        assert.deepEqual(
          released,
          [...new Set(all.map(({ page }) => page))].filter((page) => !needed.has(page))
        )
        for (const page of range(0, model.index + 2)) assert.equal(log.hasPage(page), needed.has(page))
      }
    }))
  })

  it('finds times and topics, and has a gap exactly if a wanted publication was evicted', () => {
    forEachStep((model) => ({
      check() {
        const { all, evicted, chance, table } = model
        const { log } = table
        const [after, time, pattern] = [chance.below(all.length + 1), chance.below(log.time + 2), chance.pick(PATTERNS)]
        const wants = selectorOf(pattern)
        assert.equal(log.before(time), evicted + all.slice(evicted).filter((one) => one.time < time).length)
        const gap =
          model.count(pattern, after, evicted) > 0 ? { reason: 'evicted', messages: evicted - after } : undefined
        assert.deepEqual(log.resume({ after, run: all[after - 1]?.run ?? 0 }, wants), {
          after: Math.max(after, evicted),
          gap
        })
        for (const batch of log.batchesAfter(after)) {
          const wanted = model.count(pattern, Math.max(after, batch.first - 1), batch.first + batch.count - 1)
          assert.equal(hasWanted(batch, after, wants), wanted > 0)
        }
        const run = chance.below(log.run + 2)
        assert.equal(log.continues({ after, run }), after <= all.findLastIndex((one) => one.run === run) + 1)
      }
    }))
  })

  it('tells a watch which patterns have news', () => {
    forEachStep((model) => ({
      check() {
        const { all, evicted, chance, table } = model
        const { run } = table.log
        const cursorOf = () => ({ pattern: chance.pick(PATTERNS), after: chance.below(all.length + 1), run })
        const watched = range(0, 6).map(cursorOf)
        const due = watched.flatMap(({ pattern, after }, index) =>
          pattern === 'c' || after < evicted || model.count(pattern, after) > 0 ? index : []
        )
        const watch = new PatternWatch(watched, (pattern) => pattern !== 'c')
        assert.deepEqual(watch.scan(table.log), { due, after: all.length, run })
      }
    }))
  })

  it('assumes a gap once it has forgotten which topics were evicted', () => {
    const table = new TopicTable()
    const { log } = table
    const sections = range(0, MAX_EVICTED_TOPICS + 3).map((n) => batchOf([`topic.${n}`], 0, n + 1))
    table.apply({ time: 0, run: 1, retention: { ...FOREVER, bytes: 1 }, sections }, 1)
    assert.equal(log.evicted.size, MAX_EVICTED_TOPICS)
    const hasGap = (after: number): boolean => log.skipEvicted(after, selectorOf('topic.1')).gap !== undefined
    assert.deepEqual([0, 1, 2].map(hasGap), [true, true, false])
  })

  it('selects a replayed dead letter only for its queue group', () => {
    const selectors = [selectorOf('a.>', 'q r'), selectorOf('a.>', 'q'), selectorOf('b.>', 'q r'), selectorOf('>')]
    assert.deepEqual(
      selectors.map((wants) => wants('a.x q r')),
      [true, false, false, false]
    )
  })
})

const attach = { kind: 'attach', consumer: 'c', name: '', pattern: '>', durable: true, after: undefined } as const

describe('the consumers of replicated publications', () => {
  it("keep only the entries of a subscription's current holder", () => {
    forEachStep((model) => {
      const { chance } = model
      model.upgrade()
      let holder: string | undefined
      let entries: Map<string, Uint8Array> | undefined
      const next = (): Section => {
        const [member, key, forget] = [chance.pick(['p 1', 'p 2']), chance.pick(['k', 'l']), chance.happens(0.3)]
        const value = chance.pick([undefined, new Uint8Array(chance.below(9))])
        const kind = chance.pick(['attach', 'detach', 'save', 'save', 'save'] as const)
        if (kind === 'attach') [holder, entries] = [member, entries ?? new Map()]
        if (kind === 'detach' && holder === member) holder = undefined
        if (kind === 'detach' && forget && holder === undefined) entries = undefined
        if (kind === 'save' && holder === member) void (value ? entries!.set(key, value) : entries!.delete(key))
        return { ...attach, kind, queue: '', member, forget, changes: [{ key, value }] }
      }
      return {
        sections: () => [next(), next()],
        check() {
          const { consumers, entryBytes } = model.table
          const consumer = consumers.get('c')
          assert.deepEqual([consumer?.entries, [...(consumer?.members ?? [])]], [entries, holder ? [holder] : []])
          assert.equal(
            entryBytes,
            [...(entries ?? [])].reduce((sum, entry) => sum + entrySize(...entry), 0)
          )
          assert.deepEqual(
            contentsOf(decodeTable(encodeTable({ ...model, fragments: [] })).table),
            contentsOf(model.table)
          )
        }
      }
    })
  })

  it("track a queue group's unfinished and unread publications", () => {
    forEachStep((model) => {
      const { chance, all, table } = model
      const pattern = chance.pick(PATTERNS)
      const finished = new Set<number>()
      let read = 0
      model.upgrade()
      model.step([{ ...attach, pattern, queue: 'q', member: 'p 1' }])
      const consumer = table.consumers.get('c')!
      const counter = new UnreadCounter(table)
      const unfinished = (after: number, to: number): number[] =>
        range(after + 1, to + 1).filter((n) => !finished.has(n))
      const sections = (): Section[] => {
        const from = read
        const closed = unfinished(0, from).filter(() => chance.happens(0.5))
        // The count is exact at the end of a batch.
        read = Math.max(read, chance.pick([0, 0, ...model.batches.map(({ end }) => end)]))
        const opened = unfinished(from, read)
        const early = unfinished(read, all.length).filter(() => chance.happens(0.1))
        for (const sequence of [...closed, ...early]) finished.add(sequence)
        return [{ kind: 'progress', consumer: 'c', read, opened, closed, early, missed: from }]
      }
      const check = (): void => {
        assert.deepEqual([...consumer.open], unfinished(0, read))
        assert.deepEqual(consumer.early, new Set([...finished].filter((n) => n > read)))
        assert.equal(finishedOf(consumer), (unfinished(0, read)[0] ?? read + 1) - 1)
        if (chance.happens(0.6))
          assert.equal(counter.count(consumer, read).messages, model.count(pattern, Math.max(read, model.evicted)))
        assert.deepEqual(contentsOf(decodeTable(encodeTable({ table, fragments: [] })).table), contentsOf(table))
      }
      return { sections, check }
    })
  })
})

describe('the count of unread publications [fast]', () => {
  it('is exact after any batch, through evictions and as patterns come and go', () => {
    forEachStep((model) => {
      const { chance, all, table } = model
      const counter = new UnreadCounter(table)
      const sections = (): Section[] => {
        const pattern = chance.pick(PATTERNS)
        if (chance.happens(0.9)) return [{ ...attach, consumer: pattern, pattern, queue: '', member: 'p 1' }]
        return [{ kind: 'detach', consumer: pattern, member: 'p 1', forget: true }]
      }
      const check = (): void => {
        for (const consumer of chance.happens(0.5) ? table.consumers.values() : []) {
          const after = chance.pick([0, ...model.batches.map(({ end }) => end)])
          const unread = all
            .slice(Math.max(after, model.evicted))
            .filter(({ topic }) => matches(consumer.pattern, topic))
          const since = unread[0]?.time ?? Number.POSITIVE_INFINITY
          assert.deepEqual(counter.count(consumer, after), { messages: unread.length, since })
        }
      }
      return { sections, check }
    })
  })

  it('includes a replayed dead letter only for its queue group, and follows a position inside a batch', () => {
    const table = new TopicTable()
    const queues = ['', 'q', 'other']
    const attached = queues.map((queue) => ({ ...attach, consumer: queue, pattern: 'a.*', queue, member: 'p 1' }))
    const batches = [Array(200).fill('a.b'), ['a.b q'], ['a.c']].map((topics, i) => batchOf(topics, 1, i + 1))
    table.apply({ time: 5, run: 1, retention: FOREVER, sections: [...attached, ...batches] }, 1)
    const counter = new UnreadCounter(table)
    const counts = (after: number) => queues.map((key) => counter.count(table.consumers.get(key)!, after).messages)
    assert.deepEqual([0, 150, 200, 201].map(counts).join(' '), '201,202,201 51,52,51 1,2,1 1,1,1')
  })
})

describe("the leader's memory budget [fast]", () => {
  it('limits each share and their total, and leaves a little for groups that hold nothing', () => {
    const limit = 8 * SCARCE_BYTES
    const budget = new MemoryBudget(limit)
    const [first, second, third] = [budget.share(), budget.share(), budget.share()]
    const rooms = (): string[] => [first, second, third].map(({ room }) => room)
    first.add(limit / 2)
    second.add(limit / 4)
    assert.deepEqual(rooms(), ['none', 'ample', 'ample'])
    first.add(limit / 4)
    assert.deepEqual(rooms(), ['none', 'none', 'scarce'])
    first.add(limit)
    assert.deepEqual(rooms(), ['none', 'none', 'none'])
    first.close()
    first.add(-limit)
    second.add(limit - SCARCE_BYTES * 2)
    assert.equal(third.room, 'scarce')
  })
})
