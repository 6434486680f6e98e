/** Reads store values from log segments and verifies their checksums. */

import { corruptError } from '../errors.ts'
import { HEADER_BYTES, isIntact } from '../log/record.ts'
import type { ValueLocation } from './key-dir.ts'

/** Values at most this far apart are fetched in one read. */
const MAX_GAP_BYTES = 16_384
/** Maximum size of a combined read. */
const MAX_READ_BYTES = 1_048_576

/** Rejects with `ERR_STORAGE`, or with `ERR_CORRUPT` if the record fails its checksum. */
export async function readValue(place: ValueLocation): Promise<Uint8Array> {
  const bytes = await place.segment.read(place.record, HEADER_BYTES + place.length)
  assertIntact(bytes, 0, place)
  return valueIn(bytes, 0, place)
}

/** Returns the values in the given order, combining nearby reads. */
export async function readValues(places: readonly ValueLocation[]): Promise<Uint8Array[]> {
  const order = places.map((place, i) => ({ place, i }))
  order.sort((a, b) => a.place.segment.number - b.place.segment.number || a.place.record - b.place.record)
  const values = new Array<Uint8Array>(places.length)
  const releases = Array.from(new Set(places.map(({ segment }) => segment)), (segment) => segment.hold())
  try {
    for (let from = 0; from < order.length; ) {
      const { segment, record: begin } = order[from]!.place
      let to = from
      let end = begin
      for (; to < order.length; to++) {
        const { place } = order[to]!
        const last = place.record + HEADER_BYTES + place.length
        if (
          to > from &&
          (place.segment !== segment || place.record > end + MAX_GAP_BYTES || last > begin + MAX_READ_BYTES)
        )
          break
        end = Math.max(end, last)
      }
      const bytes = await segment.read(begin, end - begin)
      let intact = -1
      for (; from < to; from++) {
        const { place, i } = order[from]!
        const at = place.record - begin
        // Verify each record once, even if it holds many values.
        if (place.record !== intact) assertIntact(bytes, at, place)
        intact = place.record
        values[i] = valueIn(bytes, at, place)
      }
    }
  } finally {
    for (const release of releases) release()
  }
  return values
}

function assertIntact(bytes: Buffer, at: number, { segment, record, length }: ValueLocation): void {
  if (bytes.length < at + HEADER_BYTES + length || !isIntact(bytes, at, length)) {
    throw corruptError(segment.path, record)
  }
}

/** Returns a copy, so that the value does not retain the whole read buffer. */
function valueIn(bytes: Buffer, at: number, { offset, size }: ValueLocation): Uint8Array {
  const begin = at + HEADER_BYTES + offset
  return new Uint8Array(bytes.subarray(begin, begin + size))
}
