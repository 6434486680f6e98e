/** Fields that the codecs of replicated topics share. */

import type { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { MAX_TEXT_BYTES } from '../paged-groups/constants.ts'
import { FINGERPRINT_BYTES } from './constants.ts'
import type { EntryChange, TopicSpan } from './messages.ts'

export function writeList<T>(out: ByteWriter, items: Iterable<T>, write: (item: T) => unknown): void {
  const list = Array.isArray(items) ? (items as T[]) : [...items]
  out.number(list.length)
  for (const item of list) write(item)
}

/** Each item takes at least one byte. */
export function readList<T>(input: ByteReader, read: () => T, max = Number.MAX_SAFE_INTEGER): T[] {
  return Array.from({ length: input.number(Math.min(max, input.left)) }, read)
}

/** A consumer's key joins two names, with escapes. */
export function readText(input: ByteReader): string {
  return input.text(8 * MAX_TEXT_BYTES)
}

export function writeSpans(out: ByteWriter, spans: readonly TopicSpan[]): void {
  writeList(out, spans, ({ key, last, count }) => out.text(key).number(last).number(count))
}

export function readSpans(input: ByteReader): TopicSpan[] {
  return readList(input, () => ({ key: readText(input), last: input.number(), count: input.number() }))
}

export function writeFingerprint(out: ByteWriter, fingerprint: string): ByteWriter {
  return out.raw(Buffer.from(fingerprint, 'latin1'))
}

export function readFingerprint(input: ByteReader): string {
  return String.fromCharCode(...input.raw(FINGERPRINT_BYTES))
}

export function writeChanges(out: ByteWriter, changes: Iterable<EntryChange>): void {
  writeList(out, changes, ({ key, value }) =>
    value === undefined ? out.text(key).number(0) : out.text(key).number(1).bytes(value)
  )
}

/** The values are copies, because the table keeps them. */
export function readChanges(input: ByteReader, max?: number): EntryChange[] {
  return readList(
    input,
    () => ({
      key: readText(input),
      value: input.number(1) === 0 ? undefined : new Uint8Array(input.bytes(input.left))
    }),
    max
  )
}
