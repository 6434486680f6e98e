/** One file of a log, and the functions that create and open such files. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Disk, DiskFile } from '../../base/ports.ts'
import { pathOf, storageError } from '../errors.ts'
import { FORMAT, HEADER_BYTES, readSegmentHeader, segmentHeader } from './record.ts'

const NAME = /^(\d{12})\.log$/
const NEW = '.new'
/** Spacing of the sparse index, which bounds the extra bytes read when seeking to a record. */
const MARK_BYTES = 131_072

/** Segment numbers give the order of the files and are never reused. */
export class Segment {
  readonly number: number
  readonly name: string
  /** For messages. */
  readonly path: string
  /** Offsets of the damaged ranges that a repair has given up. */
  readonly repaired = new Set<number>()
  /**
   * Index of its first record. All earlier records were synced before this segment was created. Records from this index
   * on in older segments were never acknowledged and are ignored. 0 if the header is damaged and no record has been
   * found.
   */
  first: number
  readonly file: DiskFile
  /** Bytes up to the end of its last record. */
  end: number
  readonly #marks: { readonly index: number; readonly offset: number }[] = []
  #readers = 0
  #retired = false

  constructor(disk: Disk, number: number, first: number, file: DiskFile, end: number) {
    this.number = number
    this.name = nameOf(number)
    this.path = pathOf(disk, this.name)
    this.first = first
    this.file = file
    this.end = end
  }

  get isEmpty(): boolean {
    return this.end <= HEADER_BYTES
  }

  async read(at: number, length: number): Promise<Buffer> {
    const release = this.hold()
    try {
      const bytes = await this.file.read(at, length)
      return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
    } catch (cause) {
      throw storageError(`${this.name} cannot be read`, cause)
    } finally {
      release()
    }
  }

  /** Keeps the file open for a reader even if the segment is retired. Returns the release function. */
  hold(): () => void {
    this.#readers++
    return () => {
      this.#readers--
      void this.#closeIfDone()
    }
  }

  /** Closes the file once the last reader has finished. No new read may start. */
  retire(): Promise<void> {
    this.#retired = true
    return this.#closeIfDone()
  }

  /** Adds a record to the sparse index if it is far enough from the previous entry. */
  mark(index: number, offset: number): void {
    if (offset - (this.#marks.at(-1)?.offset ?? 0) >= MARK_BYTES) this.#marks.push({ index, offset })
  }

  /** An offset from which a scan will find the record `index`. */
  before(index: number): number {
    return this.#marks.findLast((mark) => mark.index <= index)?.offset ?? HEADER_BYTES
  }

  async #closeIfDone(): Promise<void> {
    if (!this.#retired || this.#readers > 0) return
    this.#retired = false
    await this.file.close().catch(() => {})
  }
}

/** Creates an empty segment atomically: it is synced under another name first. */
export async function createSegment(disk: Disk, number: number, first: number): Promise<Segment> {
  const name = nameOf(number)
  const file = await disk.open(name + NEW)
  try {
    await file.write(segmentHeader(first, disk.stamp), 0)
    await file.sync()
    await disk.rename(name + NEW, name)
    await disk.sync()
    await disk.register?.(name)
  } catch (error) {
    await file.close().catch(() => {})
    // Do not leave temporary files on a full disk.
    await disk.remove(name + NEW).catch(() => {})
    throw error
  }
  return new Segment(disk, number, first, file, HEADER_BYTES)
}

/** Opens the existing segments in order and appends them to `segments`. */
export async function openSegments(disk: Disk, segments: Segment[]): Promise<void> {
  const names = await disk.list()
  for (const name of names.sort()) {
    const number = Number(NAME.exec(name)?.[1] ?? Number.NaN)
    if (Number.isNaN(number)) continue
    const file = await disk.open(name)
    const segment = new Segment(disk, number, 0, file, file.size)
    segments.push(segment)
    const header = readSegmentHeader(await segment.read(0, HEADER_BYTES))
    if (header !== undefined && header.format > FORMAT) {
      const message = `${name} was written by a newer version (format ${header.format}, this one reads up to ${FORMAT})`
      throw new MeshError('ERR_STORAGE', message, { details: { key: 'dataDir', reason: 'format', file: name } })
    }
    segment.first = header?.first ?? 0
  }
}

/** Removes the temporary files that a crash left. */
export async function removeUnfinished(disk: Disk): Promise<void> {
  for (const name of await disk.list()) if (name.endsWith(NEW)) await disk.remove(name)
}

export function isSegmentName(name: string): boolean {
  return NAME.test(name)
}

function nameOf(number: number): string {
  return `${String(number).padStart(12, '0')}.log`
}
