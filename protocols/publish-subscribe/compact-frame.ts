/**
 * Wraps a frame of any kind so that the heads in its body are sent once per link. The body is cut before each head,
 * and the pieces are the messages of a compact batch.
 */

import { headLength } from '../envelope/header/head.ts'
import { MeshError } from '../errors.ts'
import { type BatchWriter, expansionOf, isCompact, readSplitBatch } from './batch.ts'
import type { HeadTable } from './head-slots.ts'

/** This implementation starts every attribute set with a map header of one byte and this key. */
const FIRST_KEY = Buffer.from('\xa6source', 'latin1')
/** The distance from the start of a head to `FIRST_KEY`, if the set's length takes two bytes. */
const FIRST_KEY_OFFSET = 5
/** A batch needs a topic. The pieces have none. */
const TOPIC = '-'

/**
 * Adds the pieces of `body` to an empty compact writer. Any cut is lossless, so it does not matter if a head is missed
 * or data looks like one.
 */
export function addPieces(writer: BatchWriter, body: Uint8Array): void {
  const { buffer, byteOffset, length } = body
  const searched = Buffer.from(buffer, byteOffset, length)
  let from = 0
  let next = FIRST_KEY_OFFSET
  for (let key = searched.indexOf(FIRST_KEY, next); key >= 0; key = searched.indexOf(FIRST_KEY, next)) {
    const start = key - FIRST_KEY_OFFSET
    const size = headLength(body, start)
    next = key + Math.max(size, 1)
    if (size === 0 || start === from) continue
    writer.add(TOPIC, new Uint8Array(buffer, byteOffset + from, start - from))
    from = start
  }
  writer.add(TOPIC, new Uint8Array(buffer, byteOffset + from, length - from))
}

/** The batch in the body of a `compact` frame, which follows the kind of the wrapped frame. Throws `ERR_MALFORMED`. */
export function piecesOf(body: Uint8Array): Uint8Array {
  const batch = body.subarray(1)
  if (isCompact(batch)) return batch
  throw new MeshError('ERR_MALFORMED', 'publish-subscribe: a compact frame holds no compact batch')
}

/** Returns the body of the wrapped frame. `heads` are those of the link. Throws `ERR_MALFORMED`. */
export function joinPieces(batch: Uint8Array, heads?: HeadTable): Uint8Array {
  const body = new Uint8Array(batch.length + expansionOf(batch))
  let at = 0
  readSplitBatch(
    batch,
    (_topic, rest, _stamp, head) => {
      if (head !== undefined) body.set(head.bytes, at)
      at += head?.bytes.length ?? 0
      body.set(rest, at)
      at += rest.length
    },
    heads
  )
  return body.subarray(0, at)
}
