/** Encodes a batch of store changes. A batch never spans log records, so the record's checksum makes it atomic. */

import type { Change } from '../../base/core/change.ts'

/** Each change is: key length u32, value length u32 or DELETED, key in UTF-8, value. */
const DELETED = 0xffff_ffff
const LENGTHS = 8

/** A shared buffer that grows to the largest batch. It is never held across an await. */
let scratch = Buffer.allocUnsafeSlow(65_536)
let lengths = new DataView(scratch.buffer)

/** Returns a view that the next call overwrites. Writes each value's offset to `offsets`. */
export function encodeBatch(changes: readonly Change[], offsets: number[]): Uint8Array {
  let bound = 0
  for (const { key, value } of changes) bound += LENGTHS + 3 * key.length + (value?.length ?? 0)
  if (bound > scratch.length) {
    scratch = Buffer.allocUnsafeSlow(2 * bound)
    lengths = new DataView(scratch.buffer)
  }
  let at = 0
  for (let i = 0; i < changes.length; i++) {
    const { key, value } = changes[i]!
    const length = writeKey(key, at + LENGTHS)
    lengths.setUint32(at, length, true)
    lengths.setUint32(at + 4, value === undefined ? DELETED : value.length, true)
    at += LENGTHS + length
    offsets[i] = at
    if (value === undefined) continue
    scratch.set(value, at)
    at += value.length
  }
  return new Uint8Array(lengths.buffer, 0, at)
}

/** Returns the key's length in bytes. Short ASCII keys, the common case, avoid a native call. */
function writeKey(key: string, at: number): number {
  const { length } = key
  const out = scratch
  if (length > SHORT_KEY) return out.write(key, at)
  for (let i = 0; i < length; i++) {
    const code = key.charCodeAt(i)
    if (code > 0x7f) return out.write(key, at)
    out[at + i] = code
  }
  return length
}

/** Up to this length, a loop is faster than `Buffer.write`. */
const SHORT_KEY = 64

/** Calls `visit` for each change. `size` is undefined for a deletion. */
export function eachChange(
  batch: Buffer,
  visit: (key: string, offset: number, size: number | undefined) => void
): void {
  for (let at = 0; at < batch.length; ) {
    const length = batch.readUInt32LE(at)
    const size = batch.readUInt32LE(at + 4)
    at += LENGTHS
    const key = batch.toString('utf8', at, at + length)
    at += length
    visit(key, at, size === DELETED ? undefined : size)
    if (size !== DELETED) at += size
  }
}

/** The keys of a damaged batch, as far as its lengths are plausible. */
export function salvageKeys(batch: Buffer): string[] {
  const keys = new Set<string>()
  for (let at = 0; at + LENGTHS <= batch.length; ) {
    const end = at + LENGTHS + batch.readUInt32LE(at)
    const size = batch.readUInt32LE(at + 4)
    const next = end + (size === DELETED ? 0 : size)
    if (end === at + LENGTHS || next > batch.length) break
    keys.add(batch.toString('utf8', at + LENGTHS, end))
    at = next
  }
  return [...keys]
}
