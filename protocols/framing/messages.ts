/** Encodes and decodes a link's hello and credit frames. */

import type { Compression, Format } from '../envelope/message.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
import { Cursor, MAX_VARINT, writeVarint } from '../envelope/varint.ts'
import { MeshError } from '../errors.ts'
import { MAX_FRAMING_BODY } from './constants.ts'

/** The first frame in each direction of a stream. It announces the sender's receive limits and capabilities. */
export interface Hello {
  version: number
  /** Initial credit, in counted frames and in body bytes. */
  frames: number
  bytes: number
  /** Maximum size of a frame's kind and body, in bytes. */
  maxFrame: number
  /** Supported data formats. Every node supports at least one of 'messagepack' and 'json'. */
  formats: readonly Format[]
  /** Supported compression algorithms. Default: none. */
  compressions?: readonly Compression[]
  /** The sender's runtime, such as 'javascript' or 'beam'. */
  runtime?: string
  /** Optional protocol extensions that its sender implements. */
  features?: readonly string[]
  /** The random id of the sender's store. It changes when the node starts with an empty disk. */
  store?: string
}

/** Cumulative limits since the start of the stream, so credit frames can be repeated or merged safely. */
export interface Credit {
  frames: number
  bytes: number
}

export function encodeHello(hello: Hello): Uint8Array {
  return pack(hello)
}

export function decodeHello(body: Uint8Array): Hello {
  if (body.length > MAX_FRAMING_BODY)
    throw new MeshError('ERR_MALFORMED', `the hello frame is too large (${body.length} bytes)`)
  const hello = unpackControl(body) as Partial<Hello>
  for (const key of ['version', 'frames', 'bytes', 'maxFrame'] as const) {
    if (!Number.isSafeInteger(hello?.[key]) || hello[key]! < 0)
      throw new MeshError('ERR_MALFORMED', `the hello frame has no valid ${key}`)
  }
  if (!Array.isArray(hello.formats)) throw new MeshError('ERR_MALFORMED', 'the hello frame has no list of formats')
  if (hello.compressions !== undefined && !Array.isArray(hello.compressions)) {
    throw new MeshError('ERR_MALFORMED', 'the compressions of a hello must be a list')
  }
  if (hello.store !== undefined && !isStoreId(hello.store))
    throw new MeshError('ERR_MALFORMED', 'the store id of a hello must have 32 hexadecimal digits')
  return hello as Hello
}

function isStoreId(value: unknown): value is string {
  return typeof value === 'string' && /^[\da-f]{32}$/.test(value)
}

export function encodeCredit(credit: Credit): Uint8Array {
  const out = new Uint8Array(2 * MAX_VARINT)
  return out.subarray(0, writeVarint(out, writeVarint(out, 0, credit.frames), credit.bytes))
}

export function decodeCredit(body: Uint8Array): Credit {
  const cursor = new Cursor().open(body)
  return { frames: cursor.varint(), bytes: cursor.varint() }
}
