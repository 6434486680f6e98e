/** A simulated disk with latency, I/O errors, limited capacity and power loss. */

import type { Random } from '../base/core/machine.ts'
import type { Clock, Disk, DiskFile } from '../base/ports.ts'
import { FileContents } from './disk-file.ts'

export interface DiskConditions {
  /** Sync duration in ms, drawn uniformly from [min, max]. Default [0.2, 2], roughly an SSD. */
  syncLatency: readonly [min: number, max: number]
  /** Read duration in ms. Default 0, as for cached data. */
  readLatency: number
  /** Fraction of syncs that fail with EIO. Each affected write is then either durable or lost for good. Default 0. */
  syncFailure: number
  /** Fraction of writes and directory changes that fail with EIO. A failed write is partly applied. Default 0. */
  writeFailure: number
  /** Size in bytes. Writes beyond it fail with ENOSPC. Default: unlimited. */
  capacity: number
  /** Whether every change fails with EROFS. Default false. */
  readOnly: boolean
}

const DEFAULT_DISK: DiskConditions = {
  syncLatency: [0.2, 2],
  readLatency: 0,
  syncFailure: 0,
  writeFailure: 0,
  capacity: Number.POSITIVE_INFINITY,
  readOnly: false
}

/** The files of a simulated disk at one moment, by path. */
export type DiskSnapshot = ReadonlyMap<string, Uint8Array>

/** The creation times of the files in snapshots, which a volume snapshot preserves. */
const creationTimes = new WeakMap<Uint8Array, number>()

/** How `copyBack` treats the files that are on the disk. */
export interface CopyOptions {
  /** Overwrites changed files instead of replacing them, as `cp` and `rsync --inplace` do. Default false. */
  inPlace?: boolean
  /** Deletes the files that the copy lacks, as `rsync --delete` does. Default true. */
  deleteOthers?: boolean
}

/** An atomic directory change. Each path is bound to a file, or removed. */
type DirectoryChange = readonly (readonly [path: string, contents: FileContents | undefined])[]

/**
 * The disk outlives its node. A crash acts as a power loss: the seed decides which unsynced writes and directory
 * changes survive, in whole or in part.
 */
export class SimulatedDisk {
  /** May be changed at any time. */
  readonly conditions: DiskConditions
  /** Called for every write. */
  onWrite: (path: string, bytes: Uint8Array) => void = () => {}
  readonly #random: Random
  readonly #visible = new Map<string, FileContents>()
  readonly #durable = new Map<string, FileContents>()
  #unsynced: DirectoryChange[] = []
  #incarnation = 0
  #lastCreatedAt = 0

  constructor(random: Random, conditions: Partial<DiskConditions> = {}) {
    this.#random = random
    this.conditions = { ...DEFAULT_DISK, ...conditions }
  }

  /** Returns a handle for one incarnation of the node. Operations pending at a crash never settle. */
  attach(clock: Clock): Disk {
    return new Attached(this, clock, ++this.#incarnation, '')
  }

  crash(): void {
    this.#incarnation++
    for (const change of this.#unsynced.splice(0)) if (this.#random() < 0.5) rename(this.#durable, change)
    this.#visible.clear()
    for (const [path, contents] of this.#durable) this.#visible.set(path, contents)
    for (const contents of new Set(this.#durable.values())) contents.crash(this.#random)
  }

  /** Corrupts a byte range of a file. `path` is `<folder>/<name>`. */
  damage(path: string, at: number, length: number): void {
    this.#visible.get(path)?.damage(at, length)
  }

  /** Flips one bit, chosen by the seed. Returns the file's path, or undefined if the disk holds no data. */
  flipBit(): string | undefined {
    // Files are preallocated with zeros, where a flip would seldom matter.
    const files = [...this.snapshot()]
      .map(([path, bytes]) => ({ path, used: bytes.findLastIndex((byte) => byte !== 0) + 1 }))
      .filter(({ used }) => used > 0)
    const below = (bound: number): number => Math.floor(this.#random() * bound)
    const file = files[below(files.length)]
    if (file !== undefined) this.known(file.path).damage(below(file.used), 1, 1 << below(8))
    return file?.path
  }

  snapshot(): DiskSnapshot {
    const snapshot = new Map<string, Uint8Array>()
    for (const [path, contents] of this.#visible) {
      const bytes = contents.read(0, contents.size)
      creationTimes.set(bytes, contents.createdAt)
      snapshot.set(path, bytes)
    }
    return snapshot
  }

  /**
   * Replaces every file as a volume snapshot does, with its creation time. A node that has the disk attached loses it.
   */
  restore(snapshot: DiskSnapshot): void {
    this.erase()
    for (const [path, bytes] of snapshot) this.#put(path, bytes, creationTimes.get(bytes))
  }

  /** Puts a snapshot back file by file, as `rsync` does: equal files stay as they are. The node must be down. */
  copyBack(snapshot: DiskSnapshot, { inPlace = false, deleteOthers = true }: CopyOptions = {}): void {
    if (deleteOthers) for (const path of this.files().keys()) if (!snapshot.has(path)) this.delete(path)
    for (const [path, bytes] of snapshot) {
      const present = this.#visible.get(path)
      const equal = present !== undefined && Buffer.compare(present.read(0, present.size), bytes) === 0
      this.#put(path, bytes, equal || inPlace ? present?.createdAt : undefined)
    }
  }

  /** Deletes a file for good. The node must be down. */
  delete(path: string): void {
    this.#unsynced = this.#unsynced.map((change) => change.filter(([changed]) => changed !== path))
    this.#visible.delete(path)
    this.#durable.delete(path)
  }

  /** Deletes every file. A node that has the disk attached loses it. */
  erase(): void {
    this.#incarnation++
    this.#unsynced = []
    this.#visible.clear()
    this.#durable.clear()
  }

  #put(path: string, bytes: Uint8Array, createdAt = this.#lastCreatedAt + 1): void {
    this.#lastCreatedAt = Math.max(this.#lastCreatedAt, createdAt)
    const contents = new FileContents(createdAt)
    contents.write(bytes, 0)
    contents.sync(contents.operations)
    this.delete(path)
    this.#visible.set(path, contents)
    this.#durable.set(path, contents)
  }

  createdAt(path: string): number | undefined {
    return this.#visible.get(path)?.createdAt
  }

  paths(): string[] {
    return [...this.#visible.keys()].sort()
  }

  /** The size of each file, by path. */
  files(): Map<string, number> {
    return new Map([...this.#visible].sort().map(([path, { size }]) => [path, size]))
  }

  isOver(incarnation: number): boolean {
    return incarnation !== this.#incarnation
  }

  contents(path: string): FileContents {
    const known = this.#visible.get(path)
    if (known !== undefined) return known
    this.refuseReadOnly()
    const contents = new FileContents(++this.#lastCreatedAt)
    this.rename([[path, contents]])
    return contents
  }

  known(path: string): FileContents {
    const contents = this.#visible.get(path)
    if (contents === undefined) throw failure('ENOENT')
    return contents
  }

  /** Applies a directory change. It survives a crash entirely or not at all, and is durable once synced. */
  rename(change: DirectoryChange): void {
    this.refuseReadOnly()
    if (this.#chance(this.conditions.writeFailure)) throw failure('EIO')
    rename(this.#visible, change)
    this.#unsynced.push(change)
  }

  /** Makes the directory changes in one folder durable. */
  syncNames(folder: string): void {
    if (this.#chance(this.conditions.syncFailure)) throw failure('EIO')
    this.#unsynced = this.#unsynced.filter((change) => {
      const here = change.some(([path]) => isIn(folder, path))
      if (here) rename(this.#durable, change)
      return !here
    })
  }

  write(contents: FileContents, bytes: Uint8Array, at: number): void {
    this.refuseReadOnly()
    const fails = this.#chance(this.conditions.writeFailure)
    const growth = at + bytes.length - contents.size
    if (!fails && growth <= this.freeBytes()) {
      contents.write(bytes, at)
      return
    }
    // A full disk writes the part that fits.
    const part = fails ? Math.floor(this.#random() * bytes.length) : bytes.length - growth + this.freeBytes()
    contents.write(bytes.subarray(0, Math.max(0, part)), at)
    throw failure(fails ? 'EIO' : 'ENOSPC')
  }

  truncate(contents: FileContents, size: number): void {
    this.refuseReadOnly()
    contents.truncate(size)
  }

  finishSync(contents: FileContents, operationCount: number): void {
    if (this.#chance(this.conditions.syncFailure)) {
      contents.failSync(operationCount, this.#random)
      throw failure('EIO')
    }
    contents.sync(operationCount)
  }

  syncTime(): number {
    const [min, max] = this.conditions.syncLatency
    return min + this.#random() * (max - min)
  }

  refuseReadOnly(): void {
    if (this.conditions.readOnly) throw failure('EROFS')
  }

  freeBytes(): number {
    const { capacity } = this.conditions
    if (capacity === Number.POSITIVE_INFINITY) return capacity
    return [...this.#visible.values()].reduce((remaining, { size }) => remaining - size, capacity)
  }

  /**
   * Returns true with the given probability. Draws no number for 0, so disabled faults do not shift the random
   * sequence.
   */
  #chance(share: number): boolean {
    return share > 0 && this.#random() < share
  }
}

/** A folder of the disk, valid for one incarnation of its node. */
class Attached implements Disk {
  readonly path: string
  readonly #disk: SimulatedDisk
  readonly #clock: Clock
  readonly #incarnation: number
  readonly #folder: string

  constructor(disk: SimulatedDisk, clock: Clock, incarnation: number, folder: string) {
    this.#disk = disk
    this.#clock = clock
    this.#incarnation = incarnation
    this.#folder = folder
    this.path = folder.slice(0, -1)
  }

  folders(): Promise<string[]> {
    return this.#after(0, () => {
      const below = [...this.#disk.files().keys()].filter(
        (path) => path.startsWith(this.#folder) && !isIn(this.#folder, path)
      )
      return [...new Set(below.map((path) => path.slice(this.#folder.length).split('/')[0]!))]
    })
  }

  list(): Promise<string[]> {
    const paths = () => this.#disk.paths().filter((path) => isIn(this.#folder, path))
    return this.#after(0, () => paths().map((path) => path.slice(this.#folder.length)))
  }

  createdAt(name: string): Promise<number | undefined> {
    return this.#after(0, () => this.#disk.createdAt(this.#folder + name))
  }

  free(): Promise<number | undefined> {
    const isLimited = this.#disk.conditions.capacity !== Infinity
    return this.#after(0, () => (isLimited ? Math.max(0, this.#disk.freeBytes()) : undefined))
  }

  open(name: string): Promise<DiskFile> {
    return this.#after(0, () => this.#file(this.#folder + name, this.#disk.contents(this.#folder + name)))
  }

  remove(name: string): Promise<void> {
    return this.#after(0, () => {
      this.#disk.known(this.#folder + name)
      this.#disk.rename([[this.#folder + name, undefined]])
    })
  }

  rename(from: string, to: string): Promise<void> {
    return this.#after(0, () => {
      const contents = this.#disk.known(this.#folder + from)
      this.#disk.rename([
        [this.#folder + from, undefined],
        [this.#folder + to, contents]
      ])
    })
  }

  sync(): Promise<void> {
    return this.#after(this.#disk.syncTime(), () => this.#disk.syncNames(this.#folder))
  }

  folder(name: string): Disk {
    return new Attached(this.#disk, this.#clock, this.#incarnation, `${this.#folder}${name}/`)
  }

  #file(path: string, contents: FileContents): DiskFile {
    const disk = this.#disk
    return {
      get size() {
        return contents.size
      },
      write: (bytes, at) =>
        this.#after(0, () => {
          disk.onWrite(path, bytes)
          disk.write(contents, bytes, at)
        }),
      read: (at, length) => this.#after(disk.conditions.readLatency, () => contents.read(at, length)),
      truncate: (size) => this.#after(0, () => disk.truncate(contents, size)),
      sync: () => {
        const { operations: operationCount } = contents
        return this.#after(disk.syncTime(), () => disk.finishSync(contents, operationCount))
      },
      close: () => this.#after(0, () => {})
    }
  }

  /** Runs an operation after `ms`, or synchronously for 0, like a page-cache access. */
  #after<T>(ms: number, operation: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      const run = () => {
        if (this.#disk.isOver(this.#incarnation)) return
        try {
          resolve(operation())
        } catch (error) {
          reject(error)
        }
      }
      if (ms === 0) run()
      else this.#clock.after(ms, run)
    })
  }
}

function rename(names: Map<string, FileContents>, change: DirectoryChange): void {
  for (const [path, contents] of change) {
    if (contents === undefined) names.delete(path)
    else names.set(path, contents)
  }
}

function isIn(folder: string, path: string): boolean {
  return path.startsWith(folder) && !path.slice(folder.length).includes('/')
}

function failure(code: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${code}: simulated disk error`), { code })
}
