import assert from 'node:assert/strict'
import { type Damage, repairDisk, verifyDisk } from '../../src/storage/folder/integrity.ts'
import { openLog } from '../../src/storage/log/open-log.ts'
import type { LogOptions, SegmentLog } from '../../src/storage/log/segment-log.ts'
import type { StorageEvent } from '../../src/storage/types.ts'
import { SimulatedDisk } from '../../src/testing/disk.ts'
import { seededRng } from '../../src/testing/random.ts'
import { type StoppableClock, VirtualTime } from '../../src/testing/time.ts'

/** A restartable log on a simulated disk whose syncs take 1 ms. */
export class LogFixture {
  readonly time = new VirtualTime()
  readonly disk = new SimulatedDisk(seededRng('log').random, { syncLatency: [1, 1] })
  readonly events: StorageEvent[] = []
  log!: SegmentLog
  #clock!: StoppableClock

  async open(options: LogOptions = {}): Promise<SegmentLog> {
    this.#clock = this.time.clock()
    const report = (event: StorageEvent) => this.events.push(event)
    this.log = await this.run(openLog(this.disk.attach(this.#clock), { report, ...options }))
    return this.log
  }

  async reopen(options: LogOptions = {}): Promise<SegmentLog> {
    await this.run(this.log.close())
    return this.open(options)
  }

  /** Asserts that the log is refused, then repairs and opens it. Returns the damage. */
  async repair(): Promise<Omit<Damage, 'keys'>[]> {
    const before = this.disk.files()
    await assert.rejects(this.open(), { code: 'ERR_CORRUPT', message: /\d{12}\.log .*phoenix data repair/ })
    const disk = this.disk.attach(this.#clock)
    const found = await this.run(verifyDisk(disk))
    assert.deepEqual(this.disk.files(), before)
    assert.deepEqual(await this.run(repairDisk(disk)), found)
    assert.deepEqual(await this.run(verifyDisk(disk)), [])
    for (const { file } of found) assert.equal(this.disk.files().get(`${file}.original.corrupt`), before.get(file))
    await this.open()
    return found.map(({ file, offset, bytes }) => ({ file, offset, bytes }))
  }

  crash(): void {
    this.#clock.stop()
    this.disk.crash()
  }

  /** Appends and waits for the disk. */
  async add(...records: string[]): Promise<void> {
    for (const record of records) this.log.append(Buffer.from(record))
    await this.run(this.log.sync())
  }

  async records(from = 1): Promise<(readonly [number, string])[]> {
    const records: (readonly [number, string])[] = []
    const read = async () => {
      for await (const [index, record] of this.log.read(from)) records.push([index, Buffer.from(record).toString()])
    }
    await this.run(read())
    return records
  }

  /** The files of the log, oldest first. */
  get files(): string[] {
    return [...this.disk.files().keys()]
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.time.run(promise, 60_000)
  }
}
