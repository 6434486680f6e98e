/** Scans a segment file for intact records, skipping damaged ranges. */

import type { DiskFile } from '../../base/ports.ts'
import { announcedLength, HEADER_BYTES, indexAt, isIntact, RECORD_MARK, witnessAt } from './record.ts'

/** Large enough to amortise a read. A longer record is read whole. */
const CHUNK_BYTES = 1_048_576

/** An intact record. `payload` is a view of the read buffer, which is not reused. */
export interface ScannedRecord {
  readonly index: number
  readonly witness: number
  /** Where the record begins in its file. */
  readonly offset: number
  readonly payload: Buffer
}

/** A range of bytes that contains no intact record. */
export interface Gap {
  readonly offset: number
  readonly bytes: number
}

/**
 * Yields the intact records of each chunk, starting at offset `from`. Calls `gap` for a damaged range once its end is
 * known. A damaged payload can contain bytes that look like a record, so a record is accepted only if its index
 * increases by no more than the skipped bytes can explain. A record for which `skips` holds may be passed over
 * without a check, so the caller must count the records that it expects.
 */
export async function* scan(
  file: DiskFile,
  from: number,
  gap: (gap: Gap) => void,
  to: number = file.size,
  skips?: (index: number) => boolean
): AsyncGenerator<ScannedRecord[]> {
  let last = 0
  /** Start of the current damaged range. */
  let lost: number | undefined
  for (let at = from; at < to; ) {
    let bytes = asBuffer(await file.read(at, Math.min(CHUNK_BYTES, to - at)))
    let wanted = lengthAt(bytes, 0)
    if (wanted !== undefined && wanted > bytes.length && at + wanted <= to) {
      bytes = asBuffer(await file.read(at, wanted))
      wanted = lengthAt(bytes, 0)
    }
    const found: ScannedRecord[] = []
    let used = 0
    const atEnd = at + bytes.length >= to
    while (used < bytes.length) {
      // A record that crosses the end of the chunk starts the next chunk.
      if (used > 0 && bytes.length - used < HEADER_BYTES && !atEnd) break
      const length = lengthAt(bytes, used)
      const end = length === undefined ? undefined : used + length
      if (used > 0 && end !== undefined && end > bytes.length && at + end <= to) break
      if (end !== undefined && lost === undefined && skips?.(last + 1) && indexAt(bytes, used) === last + 1) {
        last++
        used = end
        continue
      }
      const missing = lost === undefined ? 0 : at + used - lost
      if (end !== undefined && end <= bytes.length && isNext(bytes, used, end, last, missing)) {
        if (lost !== undefined) gap({ offset: lost, bytes: at + used - lost })
        lost = undefined
        last = indexAt(bytes, used)
        const payload = bytes.subarray(used + HEADER_BYTES, end)
        found.push({ index: last, witness: witnessAt(bytes, used), offset: at + used, payload })
        used = end
        continue
      }
      lost ??= at + used
      used = nextMark(bytes, used + 1, atEnd)
    }
    if (found.length > 0) yield found
    // The file is shorter than its reported size.
    if (used === 0) break
    at += used
  }
  if (lost !== undefined) gap({ offset: lost, bytes: to - lost })
}

/** Bytes of the record that seems to begin at `at`, its header included. */
function lengthAt(bytes: Buffer, at: number): number | undefined {
  if (bytes.length - at < HEADER_BYTES) return undefined
  const length = announcedLength(bytes, at)
  return length === undefined ? undefined : HEADER_BYTES + length
}

function isNext(bytes: Buffer, at: number, end: number, last: number, missing: number): boolean {
  if (!isIntact(bytes, at, end - at - HEADER_BYTES)) return false
  const ahead = indexAt(bytes, at) - last
  return ahead > 0 && (last === 0 || ahead <= 1 + missing / HEADER_BYTES)
}

/** Finds the next possible record start. A magic that crosses the end of the chunk is checked with the next chunk. */
function nextMark(bytes: Buffer, from: number, atEnd: boolean): number {
  const mark = bytes.indexOf(RECORD_MARK, from)
  if (mark >= 0) return mark
  return atEnd ? bytes.length : Math.max(from, bytes.length - RECORD_MARK.length + 1)
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
}
