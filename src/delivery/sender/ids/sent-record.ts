/**
 * The storage format of `SentIds`, which remembers completed sends so that a repeat with the same id is not sent again.
 *
 * A stored value is a sequence of entries with one layout. Each record has a main entry. Its canonical digest and its
 * owner go in an optional *extension entry*, which precedes the main entry:
 *
 * | Field    | Encoding             | Main entry        | Extension entry                   |
 * |----------|----------------------|-------------------|-----------------------------------|
 * | name     | 16 bytes             | `name`            | not read                          |
 * | content  | 16 bytes             | `content.encoded` | `content.canonical`               |
 * | at       | varint               | `at`              | 0                                 |
 * | attempts | varint               | `attempts`        | 0                                 |
 * | peer     | varint length, UTF-8 | `peer`            | `owner`, or empty if unchanged    |
 *
 * The two zeros identify an extension entry. A value that 0.1.0 wrote has only main entries.
 *
 * A canonical digest applies only to the next record. An owner applies until another one replaces it or the value ends.
 */

import { Cursor, MAX_VARINT, writeVarint } from '../../../../protocols/envelope/bytes/varint.ts'
import { type ContentDigests, DIGEST_BYTES } from './digest.ts'

/** A completed send with a caller-supplied id, or a completed action of `IdempotentActions`. */
export interface SentRecord {
  /** The lookup key: a digest of the id and its scope, such as source and target. Each character is one byte. */
  name: string
  /** Distinguishes a repeat of the message from a different message that reuses its id. */
  content: ContentDigests
  /** When the send completed, in ms since 1970. The record expires `limits.idRetention` later. */
  at: number
  attempts: number
  /** The receiver of the last attempt. Empty for an action. */
  peer: string
  /** The hash of the owner that the record counts against in `limits.sentIds`. For a send, see `idOwnerOf`. */
  owner: string
}

/** The content of an exactly-once message that has ended undelivered, but may have committed. No repeat matches it. */
export const UNKNOWN_OUTCOME: ContentDigests = {
  encoded: '\0'.repeat(DIGEST_BYTES),
  canonical: '\0'.repeat(DIGEST_BYTES)
}

/** The owner of the records that 0.1.0 stored without one. */
const NO_OWNER = '-'

type StoredEntry = Omit<SentRecord, 'content' | 'owner'> & { content: string }

/** Encodes the records as one stored value. */
export function encodeSent(records: readonly SentRecord[]): Uint8Array {
  const entries = records.flatMap(entriesOf)
  // An upper bound: a UTF-16 code unit takes at most three bytes in UTF-8.
  const size = entries.reduce((sum, { peer }) => sum + 2 * DIGEST_BYTES + 3 * MAX_VARINT + 3 * peer.length, 0)
  const out = Buffer.allocUnsafe(size)
  let offset = 0
  for (const entry of entries) {
    offset += out.write(entry.name, offset, 'latin1')
    offset += out.write(entry.content, offset, 'latin1')
    offset = writeVarint(out, offset, entry.at)
    offset = writeVarint(out, offset, entry.attempts)
    offset = writeVarint(out, offset, Buffer.byteLength(entry.peer))
    offset += out.write(entry.peer, offset, 'utf8')
  }
  return out.subarray(0, offset)
}

/** Returns a record's entries. The extension entry is omitted if the decoder can infer both of its fields. */
function entriesOf(record: SentRecord, index: number, all: readonly SentRecord[]): StoredEntry[] {
  const { encoded, canonical } = record.content
  const entry = { ...record, content: encoded }
  const changedOwner = record.owner === (all[index - 1]?.owner ?? NO_OWNER) ? '' : record.owner
  if (canonical === encoded && changedOwner === '') return [entry]
  return [{ name: record.name, content: canonical, at: 0, attempts: 0, peer: changedOwner }, entry]
}

/** Decodes a stored value. Throws `ERR_MALFORMED` if an entry is incomplete. */
export function decodeSent(bytes: Uint8Array): SentRecord[] {
  const cursor = new Cursor().open(bytes)
  const text = (length: number, encoding: 'latin1' | 'utf8') => Buffer.from(cursor.take(length)).toString(encoding)
  const records: SentRecord[] = []
  let canonical: string | undefined
  let owner = NO_OWNER
  while (cursor.position < bytes.length) {
    const name = text(DIGEST_BYTES, 'latin1')
    const digest = text(DIGEST_BYTES, 'latin1')
    const at = cursor.varint()
    const attempts = cursor.varint()
    const peer = text(cursor.varint(), 'utf8')
    if (at === 0 && attempts === 0) {
      canonical = digest
      owner = peer || owner
      continue
    }
    records.push({ name, content: { encoded: digest, canonical: canonical ?? digest }, at, attempts, peer, owner })
    canonical = undefined
  }
  return records
}
