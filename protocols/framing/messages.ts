/** Encodes and decodes a link's hello, credit and progress frames. */

import { Cursor, MAX_VARINT, writeVarint } from '../envelope/bytes/varint.ts'
import { codecOf } from '../envelope/control/field-codecs.ts'
import * as f from '../envelope/control/fields.ts'
import type { Compression, Format } from '../envelope/message/message.ts'
import { MAX_FRAMING_BODY } from './constants.ts'

const HELLO = f.map({
  /** Initial credit, in counted frames and in body bytes. */
  frames: f.count,
  bytes: f.count,
  /** Maximum size of a frame's kind and body, in bytes. */
  maxFrame: f.count,
  /** Supported data formats. Every node supports at least one of 'messagepack' and 'json'. */
  formats: f.list(f.unchecked<Format>()),
  /** Supported compression algorithms. Default: none. */
  compressions: f.optional(f.list(f.unchecked<Compression>())),
  /** The sender's runtime, such as 'javascript' or 'beam'. */
  runtime: f.unchecked<string | undefined>(),
  /** Whether the sender accepts resumable streams. Default: false. */
  resumes: f.optional(f.flag),
  /** The random id of the sender's store. It changes when the node starts with an empty disk. */
  store: f.optional(f.matching(/^[\da-f]{32}$/))
})

/** The first frame in each direction of a stream. It announces the sender's receive limits and settings. */
export type Hello = f.Infer<typeof HELLO>

const hellos = codecOf('hello frame', f.passthrough(HELLO), { maxBytes: MAX_FRAMING_BODY })

export const { encode: encodeHello, decode: decodeHello } = hellos

/** Cumulative limits since the start of the stream, so credit frames can be repeated or merged safely. */
export interface Credit {
  frames: number
  bytes: number
}

export function encodeCredit(credit: Credit): Uint8Array {
  const out = new Uint8Array(2 * MAX_VARINT)
  return out.subarray(0, writeVarint(out, writeVarint(out, 0, credit.frames), credit.bytes))
}

export function decodeCredit(body: Uint8Array): Credit {
  const cursor = new Cursor().open(body)
  return { frames: cursor.varint(), bytes: cursor.varint() }
}

export interface ProgressReport {
  /** The bytes read since the start of the stream, including framing and any incomplete frame. */
  received: number
  /** Whether the reporter's own frames wait for the network. */
  backlogged: boolean
}

export function encodeProgress({ received, backlogged }: ProgressReport): Uint8Array {
  const out = new Uint8Array(MAX_VARINT + 1)
  return out.subarray(0, writeVarint(out, writeVarint(out, 0, received), backlogged ? 1 : 0))
}

export function decodeProgress(body: Uint8Array): ProgressReport {
  const cursor = new Cursor().open(body)
  return { received: cursor.varint(), backlogged: (cursor.byte() & 1) === 1 }
}
