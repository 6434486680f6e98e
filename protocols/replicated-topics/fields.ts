/** Fields that the commands, calls and snapshots of replicated topics share. */

import type { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import * as b from '../envelope/control/binary-fields.ts'
import { MAX_TEXT_BYTES } from '../paged-groups/constants.ts'
import { FINGERPRINT_BYTES } from './constants.ts'

/** A consumer's key joins two names, with escapes. */
export const STORED_TEXT = b.text(8 * MAX_TEXT_BYTES)

/** A string of 16 byte values. */
export const FINGERPRINT: b.BinaryField<string> = { read: readFingerprint, write: writeFingerprint }

/** The value is a copy, because the table keeps it. */
export const CHANGE = b.struct({
  key: STORED_TEXT,
  value: b.optional(b.convert(b.bytes(), { decode: (view): Uint8Array => new Uint8Array(view), encode: (v) => v }))
})

export const readText = STORED_TEXT.read
export const readChanges = b.array(CHANGE).read

export function writeList<T>(out: ByteWriter, items: Iterable<T>, write: (item: T) => unknown): void {
  const list = Array.isArray(items) ? (items as T[]) : [...items]
  out.number(list.length)
  for (const item of list) write(item)
}

/** Each item takes at least one byte. */
export function readList<T>(input: ByteReader, read: () => T): T[] {
  return Array.from({ length: input.number(input.left) }, read)
}

export function writeFingerprint(out: ByteWriter, fingerprint: string): ByteWriter {
  return out.raw(Buffer.from(fingerprint, 'latin1'))
}

export function readFingerprint(input: ByteReader): string {
  return String.fromCharCode(...input.raw(FINGERPRINT_BYTES))
}

export function writeChanges(out: ByteWriter, changes: Iterable<b.Infer<typeof CHANGE>>): void {
  writeList(out, changes, (change) => CHANGE.write(out, change))
}
