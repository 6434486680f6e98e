import type { Disk } from '../../src/base/ports.ts'
import { readMark, writeMark } from '../../src/consensus/replica/store/marks.ts'
import { latestRestore, markRestored } from '../../src/consensus/replica/store/restore-marker.ts'
import { readLogId } from '../../src/pubsub/log/log-id.ts'
import { FolderFiles } from '../../src/storage/folder/folder-files.ts'
import type { Damage } from '../../src/storage/folder/integrity.ts'
import {
  type FolderComponents,
  type OpenFolder,
  openFolder,
  repairFolder
} from '../../src/storage/folder/open-folder.ts'
import { openLog } from '../../src/storage/log/open-log.ts'
import { type DiskConditions, SimulatedDisk } from '../../src/testing/disk.ts'
import { seededRng } from '../../src/testing/random.ts'
import { type StoppableClock, VirtualTime } from '../../src/testing/time.ts'

const MARKER = 'a'.repeat(32)
const SEGMENT_BYTES = 100

/** A data folder on a simulated disk, with files so small that a few writes fill one. */
export class FolderFixture {
  readonly time = new VirtualTime()
  readonly disk: SimulatedDisk
  /** The kinds of the events since the folder was last opened. */
  events: string[] = []
  folder!: OpenFolder
  readonly #rng: FolderComponents['rng']
  #clock: StoppableClock | undefined

  constructor(seed = 'folder', conditions: Partial<DiskConditions> = {}) {
    this.#rng = seededRng(seed)
    this.disk = new SimulatedDisk(seededRng(`${seed}/disk`).random, conditions)
  }

  /** Crashes the folder first if it is open. */
  async open(peer = 'peer'): Promise<OpenFolder> {
    this.folder = await this.run(openFolder(this.#components(peer)))
    return this.folder
  }

  repair(): Promise<Damage[]> {
    return this.run(repairFolder(this.#components('peer')))
  }

  close(): Promise<void> {
    return this.run(this.folder.close())
  }

  crash(): void {
    this.#clock?.stop()
    this.disk.crash()
  }

  /** Crashes the folder, and returns its root without the manifest's bookkeeping. */
  attach(): Disk {
    this.crash()
    this.#clock = this.time.clock()
    return this.disk.attach(this.#clock)
  }

  /** Each key gets a write of its own, and half fills a file. */
  async put(...keys: string[]): Promise<void> {
    for (const key of keys) await this.run(this.folder.store.write([{ key, value: Buffer.from(key.padEnd(20)) }]))
  }

  keys(): Promise<string[]> {
    return this.run(Array.fromAsync(this.folder.store.entries(''), ([key]) => key))
  }

  /** Makes the folder that of a consensus member. */
  joinGroup(): Promise<void> {
    return this.run(writeMark(this.folder.marks, MARKER, '12 config\n'))
  }

  restoreId(): Promise<string> {
    return this.run(latestRestore(this.folder.marks))
  }

  /** Writes one of every kind of file, and several of each log. */
  async fill(): Promise<void> {
    const { disk, marks } = await this.open()
    await this.put('a', 'b', 'c', 'd', 'e')
    await this.joinGroup()
    await this.run(markRestored(marks, 'earlier'))
    await this.run(readLogId(disk.folder('publications'), 17))
    for (const folder of otherLogs(disk)) {
      const log = await this.run(openLog(folder, { segmentBytes: SEGMENT_BYTES }))
      for (const text of 'vwxyz') {
        log.append(Buffer.from(text.padEnd(20)))
        await this.run(log.sync())
      }
      await this.run(log.close())
    }
  }

  /** Opens the folder and reads all that `fill` wrote. */
  async contents(): Promise<object> {
    const { store, disk, marks } = await this.open()
    const logs: string[] = []
    for (const folder of otherLogs(disk)) {
      let text = ''
      await this.run(openLog(folder, { visit: ({ payload }) => (text += payload.toString().trim()) }))
      logs.push(text)
    }
    const epoch = await this.run(readLogId(disk.folder('publications'), 18))
    const marker = await this.run(readMark(marks, MARKER))
    return { id: store.id, keys: await this.keys(), logs, epoch, marker, restoreId: await this.restoreId() }
  }

  /** The files of the store's own log, oldest first. */
  get logFiles(): string[] {
    return [...this.disk.files().keys()].filter((path) => /^store\/\d+\.log$/.test(path))
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.time.run(promise, 60_000)
  }

  #components(peer: string): FolderComponents {
    const folder = FolderFiles.in(this.attach())
    this.events = []
    const report = ({ kind }: { kind: string }) => this.events.push(kind)
    return { folder, peer, rng: this.#rng, markRestored, clock: this.#clock, report, segmentBytes: SEGMENT_BYTES }
  }
}

function otherLogs(store: Disk): Disk[] {
  return [store.folder('publications'), store.folder('spill').folder('queue-0')]
}
