/** The storage format of a dead letter. */

import { Cursor, MAX_VARINT, writeVarint } from '../../../../protocols/envelope/bytes/varint.ts'
import { encodeBehind, type StandaloneDecoder } from '../../../../protocols/envelope/header/standalone.ts'
import type { WireMessage } from '../../../../protocols/envelope/header/wire-message.ts'
import { pack, unpack } from '../../../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Draft } from '../../../messaging/outgoing/message-builder.ts'

export interface DeadLetterHeader {
  id: string
  agent: string
  code: string
  reason: string
  attempts: number
  /** When it failed, in wall-clock ms. */
  at: number
  /** Its receiver and sequence number, or `''` and 0. In the topics group: its publisher, and its number there. */
  peer: string
  number: number
  /** Its receivers' consensus group, if they are coordinated. */
  coordinated?: string | undefined
  /** Set for a failed pipeline item. */
  pipeline?: [id: string, stage: string, sequence: number] | undefined
  /** Set for a publication. Without `subscription`, `agent` is then the name of the queue group that gave it up. */
  topic?: string | undefined
  /** The name of the subscription, or else its number among the agent's unnamed handlers of the pattern. */
  subscription?: string | number | undefined
  /** Set for a subscription, and if the topics group keeps it: the pattern of the subscription or queue group. */
  pattern?: string | undefined
  /** The names of that group's owners, if it has any. */
  owners?: readonly string[] | undefined
  /** The outbox record that still holds the message, and the message's position in total order or 0. */
  body?: [record: string, sequence: number] | undefined
  /** Set if the letter must not be evicted. Older stored letters lack it. */
  pinned?: boolean | undefined
}

/** The queue group or subscription to which the dead letter of a publication belongs. */
export type LetterReader = Pick<DeadLetterHeader, 'agent' | 'subscription' | 'pattern'>

/** An encoded dead letter with its decoded header. */
export interface LetterRecord {
  readonly head: DeadLetterHeader
  readonly bytes: Uint8Array
}

const VERSION = 1

/** version(1) head-length head (MessagePack), then the message with a standalone header, unless `body` is set. */
export function encodeDeadLetter(head: DeadLetterHeader, draft: Draft): Uint8Array {
  const packed = pack(head)
  const out = Buffer.allocUnsafe(1 + MAX_VARINT + packed.length)
  out[0] = VERSION
  const at = writeVarint(out, 1, packed.length)
  out.set(packed, at)
  if (head.body !== undefined) return out.subarray(0, at + packed.length)
  return encodeBehind(out, at + packed.length, draft)
}

/** Throws `ERR_CORRUPT`, `ERR_MALFORMED`. */
export function decodeDeadLetter(
  bytes: Uint8Array,
  decoder: StandaloneDecoder
): { head: DeadLetterHeader; message: WireMessage | undefined } {
  if (bytes[0] !== VERSION) throw new MeshError('ERR_CORRUPT', `Unknown dead letter record version ${bytes[0]}.`)
  const cursor = new Cursor().open(bytes)
  cursor.position = 1
  const head = unpack(cursor.take(cursor.varint())) as DeadLetterHeader | null
  if (typeof head?.id !== 'string') throw new MeshError('ERR_CORRUPT', 'The dead letter record has no id.')
  return { head, message: head.body === undefined ? decoder.decode(bytes.subarray(cursor.position)) : undefined }
}
