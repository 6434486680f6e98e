import type { Disk } from '../../base/ports.ts'
import { createSegment, isSegmentName, type Segment } from './segment.ts'

/** The list of a log's segments, oldest first. It is never empty, and only the last segment grows. */
export class Segments {
  readonly #disk: Disk
  readonly #all: Segment[]
  /** Bytes of all but the last. */
  #sealedBytes: number
  /** The highest segment number used, including failed creations. */
  #number: number
  /** A crash could bring back an empty segment that was removed, here or when the log was opened. */
  #unsyncedRemoval = true

  constructor(disk: Disk, segments: Segment[]) {
    this.#disk = disk
    this.#all = segments
    this.#sealedBytes = segments.slice(0, -1).reduce((sum, { end }) => sum + end, 0)
    this.#number = segments.at(-1)!.number
  }

  get all(): readonly Segment[] {
    return this.#all
  }

  get bytes(): number {
    return this.#sealedBytes + this.#all.at(-1)!.end
  }

  /** The successor of a segment, which may already be deleted. Returns the oldest segment for undefined. */
  after(segment: Segment | undefined): Segment | undefined {
    return this.#all.find(({ number }) => number > (segment?.number ?? 0))
  }

  /** Starts a new segment at record index `first`. */
  async add(first: number): Promise<Segment> {
    const segment = await createSegment(this.#disk, ++this.#number, first)
    const former = this.#all.at(-1)!
    this.#all.push(segment)
    this.#sealedBytes += former.end
    if (former.isEmpty) await this.#discard(former)
    return segment
  }

  /** Removes an empty segment. Its successor begins at the same index. */
  async #discard(segment: Segment): Promise<void> {
    this.#all.splice(this.#all.indexOf(segment), 1)
    this.#sealedBytes -= segment.end
    await segment.retire()
    await this.#disk.remove(segment.name).catch(() => {})
    this.#unsyncedRemoval = true
  }

  /** Deletes the oldest segment unless it is active. Calls must not overlap. */
  async dropOldest(): Promise<void> {
    const oldest = this.#all[0]!
    if (this.#all.length < 2) return
    await this.#removeStrays(oldest)
    await this.#disk.remove(oldest.name).catch(unlessGone)
    // Sync each removal, so that a crash cannot restore an old segment without the newer ones that supersede it.
    await this.#disk.sync()
    this.#all.shift()
    this.#sealedBytes -= oldest.end
    await oldest.retire()
  }

  /** A failing disk can leave empty segments behind. One that outlived its successor would look like lost records. */
  async #removeStrays(oldest: Segment): Promise<void> {
    const strays = (await this.#disk.list()).filter((name) => isSegmentName(name) && name < oldest.name)
    if (strays.length === 0 && !this.#unsyncedRemoval) return
    this.#unsyncedRemoval = true
    for (const name of strays) await this.#disk.remove(name)
    await this.#disk.sync()
    this.#unsyncedRemoval = false
  }

  async close(): Promise<void> {
    for (const segment of this.#all) await segment.retire()
  }
}

/** Ignores ENOENT, which occurs when a removal is retried after its sync failed. */
function unlessGone(error: NodeJS.ErrnoException): void {
  if (error.code !== 'ENOENT') throw error
}
