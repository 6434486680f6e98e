/** Writes and reads the records of a log on disk. The records of a burst share their heads. */

import { Head, headLength, join } from '../../../protocols/envelope/header/head.ts'
import { MAX_RECORD_DISTANCE } from '../../../protocols/publish-subscribe/constants.ts'
import { decodeRecord, encodeRecord } from '../../../protocols/publish-subscribe/log-codec.ts'
import type { LogEntry, LogRecord } from '../../../protocols/publish-subscribe/messages.ts'
import { HEADER_BYTES, SHARED_HEADS_FORMAT } from '../../storage/log/record.ts'
import type { SegmentLog } from '../../storage/log/segment-log.ts'

/**
 * Sharing starts once a write holds this many records. A node that publishes more slowly gains little from it, and
 * keeps a log that earlier releases can open.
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
    if (++this.#grouped > BURST_RECORDS && head !== undefined && !this.#sharing) {
      this.#sharing = true
      this.#disk.raiseFormat(SHARED_HEADS_FORMAT)
    }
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

function remember(definitions: Definitions, { sequence, distance, topic, bytes }: LogRecord): void {
  if (distance !== 0) return
  definitions.set(sequence, { topic, head: new Head(bytes.subarray(0, headLength(bytes))) })
  for (const oldest of definitions.keys()) {
    if (oldest >= sequence - MAX_RECORD_DISTANCE) break
    definitions.delete(oldest)
  }
}
