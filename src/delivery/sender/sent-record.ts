import { Cursor, MAX_VARINT, writeVarint } from '../../../protocols/envelope/varint.ts'
import { type ContentDigests, DIGEST_BYTES } from './digest.ts'

/** The stored record of a completed send with a caller-supplied id. */
export interface SentRecord {
  /** The Latin-1 digest of source, target and id. */
  name: string
  content: ContentDigests
  /** Wall-clock ms at which it ended. */
  at: number
  attempts: number
  peer: string
}

type Entry = Omit<SentRecord, 'content'> & { content: string }

/**
 * Layout per entry: name (16 bytes), content (16 bytes), varints at and attempts, length-prefixed peer.
 *
 * A record is one entry with its encoded digest. If its canonical digest differs, an entry with that digest comes
 * first, with the reversed name and 0 for both numbers. After a rollback, 0.1.0 takes that entry for an expired id.
 */
export function encodeSent(records: readonly SentRecord[]): Uint8Array {
  const entries = records.flatMap(entriesOf)
  const size = entries.reduce((sum, { peer }) => sum + 2 * DIGEST_BYTES + 3 * MAX_VARINT + 3 * peer.length, 0)
  const out = Buffer.allocUnsafe(size)
  let at = 0
  for (const entry of entries) {
    at += out.write(entry.name, at, 'latin1')
    at += out.write(entry.content, at, 'latin1')
    at = writeVarint(out, at, entry.at)
    at = writeVarint(out, at, entry.attempts)
    at = writeVarint(out, at, Buffer.byteLength(entry.peer))
    at += out.write(entry.peer, at, 'utf8')
  }
  return out.subarray(0, at)
}

function entriesOf(record: SentRecord): Entry[] {
  const { encoded, canonical } = record.content
  const entry = { ...record, content: encoded }
  if (canonical === encoded) return [entry]
  const name = Buffer.from(record.name, 'latin1').reverse().toString('latin1')
  return [{ name, content: canonical, at: 0, attempts: 0, peer: '' }, entry]
}

/** Throws `ERR_MALFORMED`. */
export function decodeSent(bytes: Uint8Array): SentRecord[] {
  const cursor = new Cursor().open(bytes)
  const text = (length: number, encoding: 'latin1' | 'utf8') => Buffer.from(cursor.take(length)).toString(encoding)
  const records: SentRecord[] = []
  let canonical: string | undefined
  while (cursor.position < bytes.length) {
    const name = text(DIGEST_BYTES, 'latin1')
    const digest = text(DIGEST_BYTES, 'latin1')
    const at = cursor.varint()
    const attempts = cursor.varint()
    const peer = text(cursor.varint(), 'utf8')
    if (at === 0 && attempts === 0) {
      canonical = digest
      continue
    }
    records.push({ name, content: { encoded: digest, canonical: canonical ?? digest }, at, attempts, peer })
    canonical = undefined
  }
  return records
}
