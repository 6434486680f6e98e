/** Encodes and decodes gossip frames. */

import { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
import { MeshError } from '../errors.ts'
import { FRAME, LIVES, MAX_LIVES, MAX_PEER_BYTES, MAX_RANGES, MAX_TTL } from './constants.ts'
import { fields } from './fields.ts'
import { decodeMapMessage, encodeMapMessage } from './map-codec.ts'
import type { GossipMessage, LifeDigest } from './messages.ts'
import { openPacket } from './packet.ts'

/** Encodes a gossip message as a frame kind and body. */
export function encodeGossip(message: GossipMessage): { kind: number; body: Uint8Array } {
  switch (message.kind) {
    case 'compare':
      return { kind: FRAME.compare, body: pack([message.sum]) }
    case 'digest': {
      const lives = message.lives.map(({ origin, life, heard }) => [origin, life, heard])
      return { kind: FRAME.digest, body: pack([message.reply, lives]) }
    }
    case 'packet': {
      const { packet, hops, age } = message
      const writer = new ByteWriter(packet.bytes.length + 16).number(hops).number(Math.ceil(age))
      return { kind: FRAME.packet, body: writer.raw(packet.bytes).finish() }
    }
    default:
      return encodeMapMessage(message)
  }
}

/** Does not retain `body`. Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown kind. */
export function decodeGossip(kind: number, body: Uint8Array): GossipMessage {
  switch (kind) {
    case FRAME.compare: {
      const [sum] = fields.tuple(unpackControl(body), 1)
      return { kind: 'compare', sum: fields.count(sum) }
    }
    case FRAME.digest: {
      const [reply, lives] = fields.tuple(unpackControl(body), 2)
      return { kind: 'digest', reply: fields.flag(reply), lives: fields.list(lives, MAX_LIVES, 'lives').map(lifeOf) }
    }
    case FRAME.packet: {
      const reader = new ByteReader(body)
      const [hops, age] = [reader.number(255), reader.number(MAX_TTL)]
      return { kind: 'packet', packet: openPacket(reader.rest().slice()), hops, age }
    }
    case FRAME.mapCompare:
    case FRAME.mapDigest:
    case FRAME.mapChanges:
    case FRAME.mapCensus:
      return decodeMapMessage(kind, body)
    default:
      throw new MeshError('ERR_PROTOCOL', `gossip frame of unknown kind ${kind}`)
  }
}

function lifeOf(value: unknown): LifeDigest {
  const [origin, life, heard] = fields.tuple(value, 3)
  return {
    origin: fields.text(origin, MAX_PEER_BYTES),
    life: fields.count(life, 'an incarnation', LIVES),
    heard: fields.ranges(heard, MAX_RANGES)
  }
}
