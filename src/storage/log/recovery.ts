/** Crash recovery for the log: replays synced records and distinguishes a torn tail from damage. */

import { HEADER_BYTES } from './record.ts'
import { type Gap, type ScannedRecord, scan } from './scan.ts'
import type { Segment } from './segment.ts'
import { classifyTail } from './torn-write.ts'

/** Receives each record that is known to be synced. */
export type RecordVisitor = (record: ScannedRecord, segment: Segment) => void

/** Called for each damaged range of synced records. Recovery skips the range unless the handler rejects. */
export type DamageHandler = (segment: Segment, gap: Gap) => Promise<void>

export interface Recovered {
  /** Index of the last record that is known to have been synced. */
  readonly synced: number
  /** The contiguous intact records after it. They may have been acknowledged, but may not be durable yet. */
  readonly tail: readonly ScannedRecord[]
  /** Discarded bytes behind the tail that are probably, but not certainly, an interrupted write. */
  readonly doubtful: Gap | undefined
}

/**
 * Passes every synced record to `visit` in order. Skips a torn tail silently, and reports earlier damage to `onDamage`.
 * Writes nothing.
 */
export async function recover(
  segments: readonly Segment[],
  visit: RecordVisitor,
  onDamage: DamageHandler
): Promise<Recovered> {
  for (const segment of segments) if (segment.first === 0) await restoreHeader(segment, onDamage)
  const recovery = new Recovery(visit, onDamage)
  for (const [i, segment] of segments.entries()) {
    // Skip a file that has neither a header nor a record.
    if (segment.first > 0) await recovery.read(segment, segments.slice(i + 1))
  }
  return recovery.end()
}

class Recovery {
  readonly #visit: RecordVisitor
  readonly #onDamage: DamageHandler
  /** The highest witness so far: all records up to this index were synced. */
  #synced = 0
  /** Index of the last intact record. */
  #last = 0
  /** Intact records after `#synced`, in order. */
  #held: { readonly record: ScannedRecord; readonly segment: Segment }[] = []
  /** Unreadable ranges after `#synced`, each with the record index expected there. */
  #gaps: { readonly gap: Gap; readonly segment: Segment; readonly due: number }[] = []

  constructor(visit: RecordVisitor, onDamage: DamageHandler) {
    this.#visit = visit
    this.#onDamage = onDamage
  }

  /** Reads the next segment. Ignores its records from the index at which a later segment begins. */
  async read(segment: Segment, later: readonly Segment[]): Promise<void> {
    const fence = later.find(({ first }) => first > 0)?.first ?? Number.POSITIVE_INFINITY
    await this.#witness(segment.first - 1)
    const gaps: Gap[] = []
    reading: for await (const records of scan(segment.file, HEADER_BYTES, (gap) => gaps.push(gap))) {
      for (const record of records) {
        if (record.index >= fence) break reading
        if (record.index <= this.#last) continue
        segment.mark(record.index, record.offset)
        while (gaps.length > 0 && gaps[0]!.offset < record.offset) this.#miss(segment, gaps.shift()!)
        if (record.witness > this.#synced) await this.#witness(record.witness)
        if (record.index <= this.#synced) this.#visit(record, segment)
        else this.#held.push({ record, segment })
        this.#last = record.index
      }
    }
    if (Math.max(this.#last + 1, segment.first) >= fence) return
    for (const gap of gaps) this.#miss(segment, gap)
    // A file truncated between two records looks intact, but the next segment's first index reveals the loss.
    const [next] = later
    if (gaps.length === 0 && next !== undefined && next.first > 0)
      this.#miss(segment, { offset: segment.end, bytes: 0 })
  }

  async end(): Promise<Recovered> {
    const doubtful = await this.#checkLastWrite()
    const tail: ScannedRecord[] = []
    for (const { record } of this.#held) {
      if (record.index !== this.#synced + tail.length + 1) break
      tail.push(record)
    }
    return { synced: this.#synced, tail, doubtful }
  }

  /** Treats a hole in the last write as damage if no crash can have made it. Returns what remains doubtful. */
  async #checkLastWrite(): Promise<Gap | undefined> {
    while (this.#gaps.length > 0) {
      const { gap, segment, due } = this.#gaps[0]!
      const verdict = classifyTail(await segment.read(gap.offset, gap.bytes), gap.offset)
      const next = this.#held.find(({ record }) => record.index >= due)?.record.index
      if (verdict === 'torn' && next === undefined) return undefined
      const damaged = verdict === 'damaged' || (verdict === 'unclear' && next !== undefined)
      if (!damaged) return { offset: gap.offset, bytes: segment.end - gap.offset }
      await this.#witness(Math.max(next ?? due, this.#synced + 1))
    }
    return undefined
  }

  #miss(segment: Segment, gap: Gap): void {
    this.#gaps.push({ gap, segment, due: Math.max(this.#last + 1, segment.first) })
  }

  /** Advances the synced index. Visits the held records up to it, and reports the gaps up to it as damage. */
  async #witness(index: number): Promise<void> {
    if (index <= this.#synced) return
    this.#synced = index
    const beyond = this.#held.findIndex(({ record }) => record.index > index)
    const promised = this.#held.splice(0, beyond < 0 ? this.#held.length : beyond)
    for (const { record, segment } of promised) this.#visit(record, segment)
    const damaged = this.#gaps.filter(({ due }) => due <= index)
    this.#gaps = this.#gaps.filter(({ due }) => due > index)
    for (const { gap, segment } of damaged) {
      await this.#onDamage(segment, gap)
      segment.repaired.add(gap.offset)
    }
  }
}

/** Recovers a damaged header's first index from the segment's first record. */
async function restoreHeader(segment: Segment, onDamage: DamageHandler): Promise<void> {
  await onDamage(segment, { offset: 0, bytes: Math.min(HEADER_BYTES, segment.end) })
  for await (const [record] of scan(segment.file, HEADER_BYTES, () => {})) {
    segment.first = record!.index
    return
  }
}
