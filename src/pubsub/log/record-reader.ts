/** Reads the entries of a log on disk, and restores the heads that its records share. */

import { Head, headLength, join } from '../../../protocols/envelope/head.ts'
import { MAX_RECORD_DISTANCE } from '../../../protocols/publish-subscribe/constants.ts'
import { decodeRecord } from '../../../protocols/publish-subscribe/log-codec.ts'
import type { LogEntry, LogRecord } from '../../../protocols/publish-subscribe/messages.ts'
import type { SegmentLog } from '../../storage/segment-log.ts'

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
