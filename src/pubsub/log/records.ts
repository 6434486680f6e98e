/** Writes and reads the records of a log on disk. The records of a burst share their heads. */

import { Head, headLength, join } from '../../../protocols/envelope/header/head.ts'
import { MAX_RECORD_DISTANCE } from '../../../protocols/publish-subscribe/constants.ts'
import { decodeRecord, encodeRecord } from '../../../protocols/publish-subscribe/log-codec.ts'
import type { LogEntry, LogRecord } from '../../../protocols/publish-subscribe/messages.ts'
import { HEADER_BYTES } from '../../storage/log/record.ts'
import { scan } from '../../storage/log/scan.ts'
import type { SegmentLog } from '../../storage/log/segment-log.ts'
import type { EntryFilter, PackEntry } from './core/compacted-log.ts'

/**
 * Sharing starts once a write holds this many records. A node that publishes more slowly gains little from it, and
 * would lose several records with a damaged one.
 */
const BURST_RECORDS = 256
/** Bounds the records that are lost with a damaged one. */
const MAX_SHARING_RECORDS = 31
/** Bounds what a reader that starts in the middle has to read again. */
const MAX_DISTANCE_BYTES = 262_144

/** A record whose head later records may use. */
interface Definition {
  readonly topic: string
  readonly sequence: number
  /** Its offset in the commit group. */
  readonly offset: number
  uses: number
}

/**
 * Invariant: a record refers only to one of the same commit group. They are written to one segment together, so neither
 * a failed write nor retention separates them.
 */
export class RecordWriter {
  readonly #disk: SegmentLog
  readonly #definitions = new Map<Head, Definition>()
  /** The records in the open commit group. */
  #grouped = 0
  #sharing = false

  constructor(disk: SegmentLog) {
    this.#disk = disk
  }

  /** With a `head`, `bytes` are the rest of the message. Returns the size on disk. */
  append(time: number, run: number, topic: string, bytes: Uint8Array, head: Head | undefined): number {
    if (this.#disk.openBytes === 0) {
      this.#grouped = 0
      this.#definitions.clear()
    }
    if (++this.#grouped > BURST_RECORDS && head !== undefined) this.#sharing = true
    const distance = this.#sharing && head !== undefined ? this.#distance(topic, head) : undefined
    const record = distance
      ? encodeRecord({ time, run, distance, topic: '', bytes })
      : encodeRecord({ time, run, distance, topic, bytes: join(head, bytes) })
    this.#disk.append(record)
    return HEADER_BYTES + record.length
  }

  /** How far back the next record's head is defined, or 0 if that record has to define it. */
  #distance(topic: string, head: Head): number {
    const { last, openBytes: offset } = this.#disk
    const sequence = last + 1
    const known = this.#definitions.get(head)
    const isNear =
      known?.topic === topic &&
      sequence - known.sequence <= MAX_RECORD_DISTANCE &&
      offset - known.offset <= MAX_DISTANCE_BYTES
    if (isNear && known.uses++ < MAX_SHARING_RECORDS) return sequence - known.sequence
    this.#definitions.set(head, { topic, sequence, offset, uses: 0 })
    return 0
  }
}

/** The records that define a head, by sequence number. */
type Definitions = Map<number, { readonly topic: string; readonly head: Head }>

/** The entries from number `from` on. A record that depends on a damaged one is skipped, like that record itself. */
export async function* readEntries(disk: SegmentLog, from: number): AsyncGenerator<LogEntry> {
  const definitions: Definitions = new Map()
  /** Every definition from here on has been seen. */
  let seenFrom = from
  for await (const [sequence, payload] of disk.read(from)) {
    const record = decodeRecord(sequence, payload)
    if (!record.distance) {
      remember(definitions, record)
      yield record
      continue
    }
    const defined = sequence - record.distance
    if (defined < seenFrom) {
      for await (const earlier of disk.read(defined)) {
        if (earlier[0] >= seenFrom) break
        remember(definitions, decodeRecord(...earlier))
      }
      seenFrom = defined
    }
    const shared = definitions.get(defined)
    if (shared !== undefined)
      yield { sequence, time: record.time, topic: shared.topic, bytes: join(shared.head, record.bytes) }
  }
}

/** Finds the record that holds the topic and head of each record. It must be given the records in order. */
export class DefiningRecords {
  readonly #ring = new Array<LogRecord | undefined>(MAX_RECORD_DISTANCE + 1)

  /** Returns undefined if that record was damaged. */
  of(record: LogRecord): LogRecord | undefined {
    const sequence = record.sequence - (record.distance ?? 0)
    const slot = sequence % this.#ring.length
    if (record.distance === undefined) return record
    this.#ring[record.sequence % this.#ring.length] = record.distance === 0 ? record : undefined
    return this.#ring[slot]?.sequence === sequence ? this.#ring[slot] : undefined
  }
}

/** The intact entries in `(after, to]` that pass the filter. No segment may be dropped meanwhile. */
export async function selectEntries(
  disk: SegmentLog,
  after: number,
  to: number,
  keeps: EntryFilter
): Promise<PackEntry[]> {
  const kept: PackEntry[] = []
  const defining = new DefiningRecords()
  const heads = new Map<LogRecord, Uint8Array>()
  const visit = (sequence: number, payload: Uint8Array): void => {
    const record = decodeRecord(sequence, payload)
    const source = defining.of(record)
    const { time, distance, bytes } = record
    const size = HEADER_BYTES + payload.length
    if (sequence <= after || source === undefined || !keeps(source.topic, size, sequence, time)) return
    if (distance !== undefined && !heads.has(source))
      heads.set(source, source.bytes.subarray(0, headLength(source.bytes)))
    const head = heads.get(source)
    kept.push({
      sequence,
      time,
      topic: source.topic,
      size,
      head,
      rest: distance ? bytes : bytes.subarray(head?.length)
    })
  }
  // Earlier records may define the heads.
  const from = after + 1 - MAX_RECORD_DISTANCE
  const segments = [...disk.segments]
  for (const [i, segment] of segments.entries()) {
    const last = Math.min(to, (segments[i + 1]?.first ?? Number.POSITIVE_INFINITY) - 1)
    if (last <= after || last < segment.first) continue
    for await (const records of scan(segment.file, segment.before(from), () => {}, segment.end)) {
      for (const { index, payload } of records) if (index >= from && index <= last) visit(index, payload)
      if (records.at(-1)!.index >= last) break
    }
  }
  return kept
}

function remember(definitions: Definitions, { sequence, distance, topic, bytes }: LogRecord): void {
  if (distance !== 0) return
  definitions.set(sequence, { topic, head: new Head(bytes.subarray(0, headLength(bytes))) })
  for (const oldest of definitions.keys()) {
    if (oldest >= sequence - MAX_RECORD_DISTANCE) break
    definitions.delete(oldest)
  }
}
