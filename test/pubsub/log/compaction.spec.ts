import assert from 'node:assert/strict'
import { Head, join } from '../../../protocols/envelope/header/head.ts'
import { matches } from '../../../src/base/core/topic-pattern.ts'
import { DEFAULT_LIMITS } from '../../../src/pubsub/common/limits.ts'
import { CursorTable } from '../../../src/pubsub/cursor/core/cursor-table.ts'
import { PublicationLog } from '../../../src/pubsub/log/publication-log.ts'
import { SimulatedDisk } from '../../../src/testing/disk.ts'
import { seededRng } from '../../../src/testing/random.ts'
import { VirtualTime } from '../../../src/testing/time.ts'
import { numbers } from '../../kit/numbers.ts'
import { seedTiers } from '../../kit/seed-tiers.ts'

const LIMITS = { messages: 1_024, bytes: 131_072, age: 3_600_000 }
const HEAD = new Head(Uint8Array.of(1, 0, 20, ...numbers(20)))
const restOf = (sequence: number, size: number): Uint8Array => new Uint8Array(size).fill(sequence)

/** A log, and a model of all that it was given. */
class Bench {
  readonly time = new VirtualTime()
  readonly disk: SimulatedDisk
  readonly model: { topic: string; size: number }[] = []
  readonly events: string[] = []
  readonly #isDurable: boolean
  log!: PublicationLog
  #runs = 0

  constructor(isDurable: boolean, seed = 0) {
    this.#isDurable = isDurable
    this.disk = new SimulatedDisk(seededRng(`disk ${seed}`).random)
    this.disk.conditions.readLatency = 1
  }

  /** Starts the log, after a crash if it was running. */
  async start(): Promise<this> {
    this.disk.crash()
    const clock = this.time.clock()
    const recent = this.#isDurable ? { messages: 16, bytes: 16_384 } : LIMITS
    const run = ++this.#runs
    this.log = new PublicationLog({
      clock,
      limits: { ...DEFAULT_LIMITS.log, recent, retention: LIMITS },
      logId: 1,
      newRun: () => run,
      report: ({ kind }) => this.events.push(kind),
      cursors: new CursorTable(16, () => 0),
      open() {},
      failed() {}
    })
    if (this.#isDurable) await this.time.run(this.log.open(this.disk.attach(clock)), 10_000)
    return this
  }

  append(topic: string, size = 10): void {
    this.model[this.log.newest] = { topic, size }
    this.log.append(topic, restOf(this.log.newest + 1, size), HEAD)
  }

  async publish(count: number, topic: (i: number) => string, size?: number): Promise<void> {
    for (const i of numbers(count)) {
      this.append(topic(i), size)
      if (i % 100 === 99 || i === count - 1) await this.time.advance(500)
    }
  }

  /** A reader that checks that each chunk has exactly the matching entries after the last one that it knows as lost. */
  reader(pattern: string) {
    const { log } = this
    const scan = log.scan()
    const seen = { entries: 0, gaps: 0 }
    let at = 0
    return async (chunks = Number.POSITIVE_INFINITY) => {
      for (let i = 0; i < chunks && at < log.newest; i++) {
        const chunk = await this.time.run(Promise.resolve(scan.read(at)), 10_000)
        assert.ok(chunk.after >= at && chunk.to >= chunk.after)
        const lost = Math.max(log.topics.find(pattern).lost, log.topics.unknownThrough)
        const after = Math.max(chunk.after, Math.min(lost, log.compactedThrough))
        const to = Math.max(after, chunk.to)
        const found = chunk.entries.filter(({ topic, sequence }) => sequence > after && matches(pattern, topic))
        const expected = this.model
          .slice(after, to)
          .flatMap(({ topic }, j) => (matches(pattern, topic) ? after + j + 1 : []))
        assert.deepEqual(
          found.map(({ sequence }) => sequence),
          expected
        )
        for (const { sequence, head, bytes } of found)
          assert.equal(
            Buffer.compare(join(head, bytes), join(HEAD, restOf(sequence, this.model[sequence - 1]!.size))),
            0
          )
        seen.entries += found.length
        if (after > at) seen.gaps++
        at = to
      }
      return seen
    }
  }

  read(pattern: string) {
    // Reading `first` evicts what is too old.
    void this.log.first
    return this.reader(pattern)()
  }

  get bytes(): number {
    return this.disk
      .files()
      .values()
      .reduce((sum, bytes) => sum + bytes, 0)
  }
}

async function simulate(isDurable: boolean, seed: number): Promise<void> {
  const bench = await new Bench(isDurable, seed).start()
  const { random } = seededRng(`workload ${seed}`)
  const below = (limit: number): number => Math.floor(random() * limit)
  const floods = [() => 'logs', () => `logs.${below(3)}`, () => `runs.${below(1e9).toString(36)}`]
  const open = () => ['quiet', 'logs', 'runs.*', '>'].map((pattern) => bench.reader(pattern))
  let readers = open()
  for (const _ of numbers(25)) {
    const [topic, size] = [floods[below(3)]!, below(300)]
    for (const i of numbers(below(500))) bench.append(i % 300 === 7 ? 'quiet' : topic(), i % 300 === 7 ? 10 : size)
    const failure = random() < 0.2 ? 0.2 : 0
    Object.assign(bench.disk.conditions, { syncFailure: failure, writeFailure: failure })
    await bench.time.run(
      bench.log.synced().catch(() => {}),
      10_000
    )
    await bench.time.advance(below(30))
    Object.assign(bench.disk.conditions, { syncFailure: 0, writeFailure: 0 })
    // After a failed write, the log takes no entries until a retry or a restart.
    if (bench.log.failure !== undefined && random() < 0.5) await bench.time.run(bench.log.synced(), 10_000)
    if (isDurable && (bench.log.failure !== undefined || random() < 0.25)) {
      await bench.start()
      readers = open()
    }
    for (const read of readers) await read(below(4))
  }
  await bench.publish(1, () => 'quiet')
  for (const read of readers) await read()
  assert.equal((await readers[0]!()).gaps + (await bench.read('quiet')).gaps, 0)
  assert.ok((await bench.read('>')).entries <= LIMITS.messages)
  // A segment ends only between writes, and one write may be as large as the limit.
  assert.ok(bench.bytes < 3 * LIMITS.bytes, `${bench.bytes} bytes`)
  assert.deepEqual(bench.events, [])
}

for (const isDurable of [false, true]) {
  describe(`a full publication log ${isDurable ? 'on disk' : 'in memory'}`, () => {
    for (const { seeds, label } of seedTiers(numbers(60), 1)) {
      it(`keeps a quiet topic and reveals every loss under random floods and faults ${label}`, async () => {
        for (const seed of seeds) {
          await simulate(isDurable, seed).catch((cause) => {
            throw new Error(`Seed ${seed} failed.`, { cause })
          })
        }
      }).timeout(240_000)
    }

    it('keeps a topic that has under a quarter of a flood, and cuts a larger one', async () => {
      const bench = await new Bench(isDurable).start()
      await bench.publish(400, () => 'old')
      await bench.publish(1_500, () => 'logs')
      await bench.publish(100, () => 'quiet')
      await bench.publish(1_500, () => 'logs')
      assert.deepEqual(await bench.read('quiet'), { entries: 100, gaps: 0 })
      assert.equal((await bench.read('old')).gaps, 1)
      assert.ok((await bench.read('logs')).entries >= 448)
    })

    it('counts the topics below one token as one', async () => {
      const bench = await new Bench(isDurable).start()
      await bench.publish(150, () => 'app.orders')
      await bench.publish(2_000, (i) => (i % 500 === 0 ? 'app.rare' : `app.runs.${i}`))
      assert.deepEqual(await bench.read('app.orders'), { entries: 150, gaps: 0 })
      assert.deepEqual(await bench.read('app.rare'), { entries: 4, gaps: 0 })
    })

    it('charges a flood to its own topic, and not to its many siblings', async () => {
      const bench = await new Bench(isDurable).start()
      await bench.publish(200, (i) => `chat.${i}`)
      await bench.publish(2_000, () => 'chat.7')
      assert.deepEqual(await bench.read('chat.0'), { entries: 1, gaps: 0 })
    })

    it('expires a quiet topic, and then gives a lone topic the whole budget', async () => {
      const bench = await new Bench(isDurable).start()
      await bench.publish(300, () => 'quiet')
      await bench.publish(1_500, () => 'logs')
      await bench.time.advance(LIMITS.age)
      assert.deepEqual(await bench.read('quiet'), { entries: 0, gaps: 1 })
      await bench.publish(1_500, () => 'logs')
      assert.ok((await bench.read('logs')).entries >= 960)
      assert.ok(
        !bench.disk
          .files()
          .keys()
          .some((name) => name.endsWith('.pack'))
      )
    })
  })
}

describe('the compacted part of a publication log', () => {
  async function flooded(): Promise<Bench> {
    const bench = await new Bench(true).start()
    await bench.publish(2_000, (i) => (i % 100 === 0 ? 'quiet' : 'logs'), 200)
    return bench
  }

  for (const suffix of ['.pack', 'compacted']) {
    it(`turns a damaged file (${suffix}) into an event and a gap`, async () => {
      const bench = await flooded()
      bench.disk.crash()
      for (const name of bench.disk.files().keys()) if (name.endsWith(suffix)) bench.disk.damage(name, 5, 4)
      await bench.start()
      assert.deepEqual([(await bench.read('quiet')).gaps, bench.events[0]], [1, 'storage-damaged'])
    })
  }

  it('reveals the loss of an entry that was damaged before it could be kept', async () => {
    const bench = await new Bench(true).start()
    await bench.publish(100, (i) => (i < 2 ? 'quiet' : 'logs'))
    bench.disk.damage('000000000001.log', 60, 4)
    await bench.publish(1_500, () => 'logs')
    const { entries } = await bench.time.run(Promise.resolve(bench.log.scan().read(0)), 1_000)
    assert.equal(entries.filter(({ topic }) => topic === 'quiet').length, 1)
    assert.equal((await bench.read('quiet')).gaps, 1)
  })

  it('makes publishers wait while trimming is far behind', async () => {
    const bench = await flooded()
    bench.disk.conditions.readLatency = 10_000
    await bench.publish(150, () => 'logs', 65_536)
    assert.deepEqual([bench.log.written, bench.log.full], [2_150, true])
    bench.disk.conditions.readLatency = 0
    await bench.time.advance(20_000)
    assert.equal(bench.log.full, false)
    assert.deepEqual(await bench.read('quiet'), { entries: 20, gaps: 0 })
  })

  it('does not keep a full disk from being trimmed', async () => {
    const bench = await flooded()
    assert.ok(bench.bytes < 1.25 * LIMITS.bytes, `${bench.bytes} bytes`)
    bench.disk.conditions.capacity = bench.bytes
    await bench.time.advance(LIMITS.age)
    await bench.publish(300, () => 'logs')
    assert.ok(bench.log.written >= 2_100)
    assert.deepEqual(await bench.read('quiet'), { entries: 0, gaps: 1 })
  })
})
