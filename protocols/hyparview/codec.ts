/** Encodes and decodes HyParView frames, including the addresses of the peers that they name. */

import { Fields } from '../envelope/fields.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
import { MeshError } from '../errors.ts'
import {
  FRAME,
  MAX_ADDRESS_BYTES,
  MAX_ADDRESSES,
  MAX_FRAME_BYTES,
  MAX_PEER_BYTES,
  MAX_PEERS,
  MAX_ROOM,
  MAX_WALK
} from './constants.ts'
import type { HyParViewMessage } from './messages.ts'

/** Returns a peer's known listen addresses. */
export type AddressesOf = (peer: string) => readonly string[]
/** Called during decoding for each peer and its addresses. */
export type Learn = (peer: string, addresses: readonly string[]) => void

const fields = new Fields('hyparview')

export function encodeHyParView(
  message: HyParViewMessage,
  self: string,
  addressesOf: AddressesOf
): { kind: number; body: Uint8Array } {
  const named = (peer: string): unknown => [peer, addressesOf(peer).slice(0, MAX_ADDRESSES)]
  return { kind: FRAME[message.kind], body: pack(fieldsOf(message, self, named)) }
}

function fieldsOf(message: HyParViewMessage, self: string, named: (peer: string) => unknown): unknown[] {
  switch (message.kind) {
    case 'join':
      return [named(self)]
    case 'forward-join':
      return [named(message.peer), message.ttl]
    case 'neighbour':
      return [message.room, message.inherited]
    case 'neighbour-reply':
      return [message.accepted, message.full]
    case 'disconnect':
      return [message.alive, message.heir === undefined ? null : named(message.heir)]
    case 'shuffle':
      return [message.path, message.ttl, message.peers.map(named)]
    case 'shuffle-reply':
      return [message.path, message.alone, message.peers.map(named)]
  }
}

/** Does not retain `body`. Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown kind. */
export function decodeHyParView(kind: number, body: Uint8Array, learn: Learn): HyParViewMessage {
  if (body.byteLength > MAX_FRAME_BYTES) throw fields.malformed('a shorter frame')
  const named = (value: unknown): string => {
    const [peer, addresses] = fields.tuple(value, 2, 'a peer')
    const known = fields.list(addresses, MAX_ADDRESSES, 'addresses').map((a) => fields.text(a, MAX_ADDRESS_BYTES))
    learn(peerOf(peer), known)
    return peerOf(peer)
  }
  const all = (value: unknown): string[] => fields.list(value, MAX_PEERS, 'peers').map(named)
  switch (kind) {
    case FRAME.join:
      named(fields.tuple(unpackControl(body), 1)[0])
      return { kind: 'join' }
    case FRAME['forward-join']: {
      const [peer, ttl] = fields.tuple(unpackControl(body), 2)
      return { kind: 'forward-join', peer: named(peer), ttl: fields.count(ttl, 'a ttl', MAX_WALK) }
    }
    case FRAME.neighbour: {
      const [room, inherited] = fields.tuple(unpackControl(body), 2)
      return { kind: 'neighbour', room: fields.count(room, 'room', MAX_ROOM), inherited: fields.flag(inherited) }
    }
    case FRAME['neighbour-reply']: {
      const [accepted, full] = fields.tuple(unpackControl(body), 2)
      return { kind: 'neighbour-reply', accepted: fields.flag(accepted), full: fields.flag(full) }
    }
    case FRAME.disconnect: {
      const [alive, heir] = fields.tuple(unpackControl(body), 2)
      return { kind: 'disconnect', alive: fields.flag(alive), heir: heir === null ? undefined : named(heir) }
    }
    case FRAME.shuffle: {
      const [path, ttl, peers] = fields.tuple(unpackControl(body), 3)
      return { kind: 'shuffle', path: pathOf(path), ttl: fields.count(ttl, 'a ttl', MAX_WALK), peers: all(peers) }
    }
    case FRAME['shuffle-reply']: {
      const [path, alone, peers] = fields.tuple(unpackControl(body), 3)
      return { kind: 'shuffle-reply', path: pathOf(path), alone: fields.flag(alone), peers: all(peers) }
    }
    default:
      throw new MeshError('ERR_PROTOCOL', `hyparview: unknown frame kind ${kind}`)
  }
}

function pathOf(value: unknown): string[] {
  return fields.list(value, MAX_WALK, 'steps').map(peerOf)
}

function peerOf(value: unknown): string {
  const peer = fields.text(value, MAX_PEER_BYTES, 'a PeerId')
  if (peer === '') throw fields.malformed('a PeerId')
  return peer
}
