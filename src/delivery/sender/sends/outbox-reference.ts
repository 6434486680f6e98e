/** The storage format of an outbox record whose message is already stored under another key. */

import { ByteReader, ByteWriter } from '../../../../protocols/envelope/bytes/bytes.ts'

export interface MessageBody {
  /** The record that holds the message: a scheduled send, or the outbox record of a dead letter. */
  readonly key: string
  /** False for a replayed dead letter, whose original deadline no longer applies. */
  readonly keepsDeadline: boolean
}

export interface OutboxReference extends MessageBody {
  /** Wall-clock ms at which the message entered the outbox. */
  readonly accepted: number
}

/** Follows the versions of ordinary outbox records. */
const VERSION = 3
const MAX_KEY_BYTES = 64

/** Layout: varints version, accepted and keepsDeadline; then the length-prefixed key. */
export function encodeReference({ accepted, keepsDeadline, key }: OutboxReference): Uint8Array {
  return new ByteWriter(48)
    .number(VERSION)
    .number(Math.floor(accepted))
    .number(Number(keepsDeadline))
    .text(key)
    .finish()
}

/** Returns undefined for an ordinary outbox record. Throws `ERR_MALFORMED`. */
export function decodeReference(bytes: Uint8Array): OutboxReference | undefined {
  if (bytes[0] !== VERSION) return undefined
  const from = new ByteReader(bytes.subarray(1))
  return { accepted: from.number(), keepsDeadline: from.number(1) === 1, key: from.text(MAX_KEY_BYTES) }
}
