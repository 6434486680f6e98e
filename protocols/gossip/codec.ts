/** Encodes and decodes gossip frames. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import { frameCodecOf } from '../envelope/control/field-codecs.ts'
import { FRAME, MAX_TTL } from './constants.ts'
import { MAP_FRAMES } from './map-codec.ts'
import { FRAMES, type GossipMessage } from './messages.ts'
import { openPacket } from './packet.ts'

const KINDS = {
  ...FRAME,
  'map-compare': FRAME.mapCompare,
  'map-digest': FRAME.mapDigest,
  'map-changes': FRAME.mapChanges,
  'map-census': FRAME.mapCensus,
  'map-confirm': FRAME.mapConfirm,
  'map-inquiry': FRAME.mapInquiry,
  'map-holders': FRAME.mapHolders,
  'absent-copies': FRAME.absentCopies
}

const frames = frameCodecOf('gossip', KINDS, { ...FRAMES, ...MAP_FRAMES })

/** Encodes a gossip message as a frame kind and body. */
export function encodeGossip(message: GossipMessage): { kind: number; body: Uint8Array } {
  if (message.kind !== 'packet') return { kind: KINDS[message.kind], body: frames.encode(message) }
  const { packet, hops, age } = message
  const writer = new ByteWriter(packet.bytes.length + 16).number(hops).number(Math.ceil(age))
  return { kind: FRAME.packet, body: writer.raw(packet.bytes).finish() }
}

/** Does not retain `body`. Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown kind. */
export function decodeGossip(kind: number, body: Uint8Array): GossipMessage {
  if (kind !== FRAME.packet) return frames.decode(kind, body)
  const reader = new ByteReader(body)
  const [hops, age] = [reader.number(255), reader.number(MAX_TTL)]
  return { kind: 'packet', packet: openPacket(reader.rest().slice()), hops, age }
}
