import assert from 'node:assert/strict'
import { Head, join } from '../../../protocols/envelope/header/head.ts'
import type { LogEntry } from '../../../protocols/publish-subscribe/messages.ts'
import type { Disk, DiskFile } from '../../../src/base/ports.ts'
import { DEFAULT_LIMITS, type LogLimits } from '../../../src/pubsub/common/limits.ts'
import { CursorTable } from '../../../src/pubsub/cursor/core/cursor-table.ts'
import { PublicationLog } from '../../../src/pubsub/log/publication-log.ts'
import { repairDisk } from '../../../src/storage/folder/integrity.ts'
import { SimulatedDisk } from '../../../src/testing/disk.ts'
import { seededRng } from '../../../src/testing/random.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

const small: Partial<LogLimits> = { recent: { messages: 10, bytes: 10_000 } }

const HEADS = [0, 1, 2].map((name) => new Head(Uint8Array.of(1, 0, 0x98, 2, ...new Array(280).fill(name))))
const restOf = (sequence: number): Uint8Array => Uint8Array.of(sequence, sequence >> 8)

class Bench {
  readonly time = new VirtualTime()
  readonly disk = new SimulatedDisk(seededRng('disk').random)
  readonly told: unknown[] = []
  /** Files that were opened and not closed. */
  readonly open = new Set<DiskFile>()
  #lives = 0

  async log(limits: Partial<LogLimits> = small, disk = true): Promise<PublicationLog> {
    const clock = this.time.clock()
    const log = new PublicationLog({
      clock,
      limits: { ...DEFAULT_LIMITS.log, ...limits },
      logId: ++this.#lives,
      newRun: () => this.#lives,
      report: (event) => this.told.push(event.kind),
      cursors: new CursorTable(16, () => 0),
      open: () => {},
      failed: (messages) => this.told.push(`failed ${messages}`)
    })
    if (disk) await this.time.run(log.open(this.#watched(this.disk.attach(clock).folder('publications'))), 1_000)
    return log
  }

  #watched(disk: Disk): Disk {
    const open = async (name: string): Promise<DiskFile> => {
      const file = await disk.open(name)
      const close = () => {
        this.open.delete(watched)
        return file.close()
      }
      const watched: DiskFile = Object.create(file, { close: { value: close } })
      this.open.add(watched)
      return watched
    }
    return Object.create(disk, {
      open: { value: open },
      ...Object.fromEntries(
        (['list', 'remove', 'rename', 'sync'] as const).map((name) => [name, { value: disk[name].bind(disk) }])
      )
    })
  }

  /** Names of the log's files. */
  names(): string[] {
    return [...this.disk.files().keys()].filter((path) => path.endsWith('.log'))
  }

  /** Appends entries and waits for the disk. */
  async publish(log: PublicationLog, count: number, size = 50): Promise<void> {
    for (let i = 0; i < count; i++) log.append('a', new Uint8Array(size).fill(i))
    await this.time.run(log.synced(), 10_000)
  }

  /** Appends entries that alternate between three heads, and waits for the disk. */
  async burst(log: PublicationLog, count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      const sequence = log.newest + 1
      log.append(`topic-${sequence % 3}`, restOf(sequence), HEADS[sequence % 3])
    }
    await this.time.run(log.synced(), 10_000)
  }

  /** Reads entries of `burst`, and checks their content. */
  async readBurst(log: PublicationLog, after: number): Promise<number[]> {
    return (await this.#entries(log, after)).map(({ sequence, topic, bytes }) => {
      const whole = Buffer.concat([HEADS[sequence % 3]!.bytes, restOf(sequence)])
      assert.ok(topic === `topic-${sequence % 3}` && whole.equals(bytes), `entry ${sequence}`)
      return sequence
    })
  }

  get bytes(): number {
    return [...this.disk.files().values()].reduce((total, bytes) => total + bytes, 0)
  }

  async read(log: PublicationLog, after: number): Promise<number[]> {
    return (await this.#entries(log, after)).map(({ sequence }) => sequence)
  }

  async #entries(log: PublicationLog, after: number): Promise<LogEntry[]> {
    const scan = log.scan()
    const found: LogEntry[] = []
    for (let at = after; at < log.newest; ) {
      const chunk = await this.time.run(Promise.resolve(scan.read(at)), 10_000)
      assert.ok(chunk.after >= at && chunk.to >= chunk.after)
      found.push(...chunk.entries.map((entry) => ({ ...entry, bytes: join(entry.head, entry.bytes) })))
      at = chunk.to
    }
    return found
  }
}

const range = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i)

describe('the publication log', () => {
  it('is read from disk and then from memory without a gap', async () => {
    const bench = new Bench()
    const log = await bench.log()
    await bench.publish(log, 100, 3_300)
    const scan = log.scan()
    const chunk = await bench.time.run(Promise.resolve(scan.read(0)), 1_000)
    assert.deepEqual([chunk.after, chunk.to], [0, 20])
    await bench.publish(log, 50)
    assert.deepEqual(await bench.read(log, 0), range(1, 151))
    assert.deepEqual(await bench.read(log, 145), range(146, 151))
    let at = chunk.to
    while (at < 150) at = (await bench.time.run(Promise.resolve(scan.read(at)), 1_000)).to
    assert.equal(at, 150)
  })

  it('frees dropped segments once their readers close or finish', async () => {
    const bench = new Bench()
    const log = await bench.log({
      ...small,
      retention: { messages: 100, bytes: 4_000_000, age: Number.POSITIVE_INFINITY }
    })
    // A chunk has two of these entries.
    await bench.publish(log, 50, 40_000)
    const scans = [log.scan(), log.scan(), log.scan()]
    const read = (i: number, after: number) => bench.time.run(Promise.resolve(scans[i]!.read(after)), 1_000)
    for (const i of scans.keys()) await read(i, 0)
    // One scan is in the middle of a read, one is between reads, and one has finished.
    const reading = read(0, 2)
    scans[0]!.close()
    await reading
    scans[1]!.close()
    for (let to = 2; to < log.newest; ) to = (await read(2, to)).to
    for (let i = 0; i < 4; i++) await bench.publish(log, 50, 40_000)
    await bench.time.advance(1_000)
    assert.ok(log.first > 50)
    assert.equal(bench.open.size, bench.names().length)
  })

  it('resumes with the same log ID after a crash', async () => {
    const bench = new Bench()
    const log = await bench.log()
    await bench.publish(log, 30)
    log.append('a', new Uint8Array(1))
    assert.equal(log.written, 30)
    bench.disk.crash()
    const next = await bench.log()
    assert.deepEqual([next.logId, next.first, next.newest], [1, 1, 30])
    await bench.publish(next, 5)
    assert.deepEqual(await bench.read(next, 0), range(1, 36))
  })

  it('serves the entries of a failed write, and writes them a second later', async () => {
    const bench = new Bench()
    const log = await bench.log()
    await bench.publish(log, 5)
    bench.disk.conditions.syncFailure = 1
    await assert.rejects(bench.publish(log, 3), { code: 'ERR_STORAGE' })
    bench.disk.conditions.syncFailure = 0
    assert.deepEqual([log.written, bench.told], [5, ['failed 3']])
    assert.deepEqual(await bench.read(log, 0), range(1, 9))
    await bench.time.advance(1_100)
    assert.deepEqual([log.written, log.failure], [8, undefined])
    await bench.publish(log, 2)
    bench.disk.crash()
    assert.deepEqual(await bench.read(await bench.log(), 0), range(1, 11))
  })

  it('writes after a delay if no caller waits', async () => {
    const bench = new Bench()
    const log = await bench.log()
    log.append('a', new Uint8Array(10))
    await bench.time.advance(50)
    assert.equal(log.written, 0)
    await bench.time.advance(100)
    assert.equal(log.written, 1)
  })

  it('is full at the limit of unwritten bytes', async () => {
    const bench = new Bench()
    const log = await bench.log({ unwritten: 1_000 })
    assert.equal(log.full, false)
    for (let i = 0; i < 20; i++) log.append('a', new Uint8Array(10))
    assert.equal(log.full, true)
    await bench.time.run(log.synced(), 1_000)
    assert.equal(log.full, false)
  })

  it('trims the oldest entries from disk [slow]', async () => {
    const bench = new Bench()
    const log = await bench.log({ ...small, retention: { messages: 1e9, bytes: 65_536, age: 1e9 } })
    for (let i = 0; i < 100; i++) await bench.publish(log, 100)
    assert.ok(log.first > 9_000 && log.first < 10_000 - 400, String(log.first))
    const size = [...bench.disk.files().values()].reduce((total, bytes) => total + bytes, 0)
    assert.ok(size < 2 * 65_536, `${size} bytes`)
    assert.deepEqual(await bench.read(log, 0), range(log.first, 10_001))
  })

  it('reports damage and serves the remaining entries', async () => {
    const bench = new Bench()
    const log = await bench.log()
    for (let i = 0; i < 2; i++) await bench.publish(log, 100)
    await bench.time.run(log.close(), 1_000)
    const [path] = [...bench.disk.files()].find(([name]) => name.endsWith('.log'))!
    bench.disk.damage(path, 5_000, 10)
    await assert.rejects(bench.log(), { code: 'ERR_CORRUPT' })
    const damage = await bench.time.run(repairDisk(bench.disk.attach(bench.time.clock())), 1_000)
    const next = await bench.log()
    const found = await bench.read(next, 0)
    assert.ok(found.length >= 197 && found.length < 200, String(found.length))
    assert.deepEqual(
      damage.map(({ file }) => file),
      [path]
    )
  })

  it('keeps only its tail without a disk', async () => {
    const bench = new Bench()
    const log = await bench.log(small, false)
    await bench.publish(log, 30)
    assert.deepEqual([log.durable, log.first, log.newest], [false, 21, 30])
    assert.deepEqual(await bench.read(log, 0), range(21, 31))
  })
})

describe('shared heads in the publication log', () => {
  it('are stored once in a burst, and restored from any position', async () => {
    const bench = new Bench()
    const log = await bench.log()
    await bench.burst(log, 1_500)
    assert.ok(bench.bytes < 256 * 330 + 1_244 * 50, `${bench.bytes} bytes`)
    bench.disk.crash()
    const next = await bench.log()
    for (const after of [0, 1_400, 1_401, 1_499])
      assert.deepEqual(await bench.readBurst(next, after), range(after + 1, 1_501))
  })

  it('keep the disk within its limit, and every retained entry whole [slow]', async () => {
    const bench = new Bench()
    const limits = { ...small, retention: { messages: 1e9, bytes: 65_536, age: 1e9 } }
    const log = await bench.log(limits)
    await bench.burst(log, 300)
    for (let i = 0; i < 30; i++) await bench.burst(log, 100)
    assert.ok(bench.bytes > 60_000 && bench.bytes < 1.25 * 65_536, `${bench.bytes} bytes`)
    assert.ok(log.written - log.first > 1_000)
    assert.deepEqual(await bench.readBurst(log, 0), range(log.first, 3_301))
    bench.disk.crash()
    const next = await bench.log(limits)
    assert.ok(Math.abs(next.first - log.first) < 50)
    assert.deepEqual(await bench.readBurst(next, 0), range(next.first, 3_301))
  })

  it('are defined again after a failed write', async () => {
    const bench = new Bench()
    const log = await bench.log()
    await bench.burst(log, 300)
    bench.disk.conditions.syncFailure = 1
    await assert.rejects(bench.burst(log, 20), { code: 'ERR_STORAGE' })
    bench.disk.conditions.syncFailure = 0
    await bench.time.run(log.synced(), 1_000)
    await bench.burst(log, 40)
    assert.deepEqual(await bench.readBurst(log, 280), range(281, 361))
  })

  it('lose at most 31 more entries with a damaged one', async () => {
    const bench = new Bench()
    const log = await bench.log()
    await bench.burst(log, 300)
    const end = Math.max(...bench.disk.files().values())
    await bench.burst(log, 300)
    await bench.time.run(log.close(), 1_000)
    const [path] = [...bench.disk.files()].find(([, bytes]) => bytes > end)!
    bench.disk.damage(path, end + 100, 10)
    await bench.time.run(repairDisk(bench.disk.attach(bench.time.clock())), 1_000)
    const found = await bench.readBurst(await bench.log(), 280)
    const lost = (sequence: number) => sequence >= 301 && sequence < 301 + 3 * 32 && sequence % 3 === 1
    assert.deepEqual(
      found,
      range(281, 601).filter((sequence) => !lost(sequence))
    )
  })

  it('count once per block towards the limit in memory', async () => {
    const bench = new Bench()
    const log = await bench.log({ recent: { messages: 10_000, bytes: 16_000 } }, false)
    await bench.burst(log, 2_000)
    // A block of 1,000 bytes holds three heads and 74 entries.
    assert.equal(log.newest - log.first + 1, 15 * 74 + (2_000 % 74))
    assert.deepEqual(await bench.readBurst(log, 0), range(log.first, 2_001))
  })
})
