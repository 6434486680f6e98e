import { Cursor, MAX_VARINT, writeVarint } from '../../../../protocols/envelope/bytes/varint.ts'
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
  /** A hash of the owner that `limits.sentIds` is charged to. */
  owner: string
}

/** The owner of the ids that were stored without one. */
const NO_OWNER = '-'

type Entry = Omit<SentRecord, 'content' | 'owner'> & { content: string }

/**
 * Layout per entry: name (16 bytes), content (16 bytes), varints at and attempts, length-prefixed peer.
 *
 * A record is one entry with its encoded digest. If its canonical digest differs, an entry with that digest comes
 * first, with the reversed name and 0 for both numbers. After a rollback, 0.1.0 takes that entry for an expired id.
 * That entry also comes first if the owner differs from the previous record's. It has the owner in place of the peer.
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

function entriesOf(record: SentRecord, index: number, all: readonly SentRecord[]): Entry[] {
  const { encoded, canonical } = record.content
  const entry = { ...record, content: encoded }
  const owner = record.owner === (all[index - 1]?.owner ?? NO_OWNER) ? '' : record.owner
  if (canonical === encoded && owner === '') return [entry]
  const name = Buffer.from(record.name, 'latin1').reverse().toString('latin1')
  return [{ name, content: canonical, at: 0, attempts: 0, peer: owner }, entry]
}

/** Throws `ERR_MALFORMED`. */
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
