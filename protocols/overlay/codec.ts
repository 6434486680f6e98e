/** Encodes and decodes membership frames. */

import { frameCodecOf } from '../envelope/control/field-codecs.ts'
import { MeshError } from '../errors.ts'
import { KIND, MAX_FRAME_BYTES } from './constants.ts'
import { type DeltaItem, FRAMES, type OverlayMessage } from './messages.ts'
import { OVERLAY_FORMAT } from './pack.ts'

const frames = frameCodecOf('overlay', KIND, FRAMES, { maxBytes: MAX_FRAME_BYTES, format: OVERLAY_FORMAT })

export interface Frame {
  kind: number
  body: Uint8Array
}

/** Throws `ERR_MESSAGE_TOO_LARGE` above `MAX_FRAME_BYTES`. The caller must split large deltas. */
export function encodeMessage(message: OverlayMessage): Frame {
  const body = frames.encode(message)
  if (body.byteLength > MAX_FRAME_BYTES) {
    throw new MeshError('ERR_MESSAGE_TOO_LARGE', `overlay ${message.kind} is too large: ${body.byteLength} bytes`)
  }
  return { kind: KIND[message.kind], body }
}

/**
 * Does not verify signatures or retain `body`. Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown kind or
 * an inconsistent delta.
 */
export function decodeMessage(kind: number, body: Uint8Array): OverlayMessage {
  const message = frames.decode(kind, body)
  if (message.kind === 'delta') for (const item of message.items) checkItem(item)
  return message
}

function checkItem({ peer, incarnation, record: signed, from, to, entries }: DeltaItem): void {
  if (signed !== undefined && (signed.record.peer !== peer || signed.record.incarnation !== incarnation)) {
    throw new MeshError('ERR_PROTOCOL', `overlay delta: the record for ${peer} has a different peer or incarnation`)
  }
  let before = from
  for (const { version } of entries) {
    if (version <= before) throw new MeshError('ERR_PROTOCOL', 'overlay delta: versions are not ascending')
    before = version
  }
  if (before > to) throw new MeshError('ERR_PROTOCOL', 'overlay delta: a version is outside the declared range')
}
