/** Messages of HyParView. */

import * as f from '../envelope/control/fields.ts'
import { MAX_PEER_BYTES, MAX_PEERS, MAX_ROOM, MAX_WALK } from './constants.ts'

export const PEER = f.name(MAX_PEER_BYTES)

const path = f.list(PEER, MAX_WALK)
const ttl = f.integer(0, MAX_WALK)

/** `contact` is the field of a peer that travels with its addresses. `self` is the sender. */
export function framesOf(contact: f.Field<string>, self: string) {
  const peers = f.list(contact, MAX_PEERS)
  return {
    /** Asks the receiver to add the sender as a neighbour and announce it. Always accepted. */
    join: f.convert(f.tuple(contact), { decode: () => ({}), encode: () => [self] as const }),
    /** Announces a new node along a random walk. */
    'forward-join': f.struct({
      peer: contact,
      /** The remaining steps of the random walk. */
      ttl
    }),
    /** Asks to become neighbours. */
    neighbour: f.struct({
      /** The sender's free neighbour slots. A request with two or more is always accepted. */
      room: f.integer(0, MAX_ROOM),
      /** True if a disconnect named the receiver as the replacement neighbour. Always accepted. */
      inherited: f.flag
    }),
    'neighbour-reply': f.struct({
      accepted: f.flag,
      /** True if the sender was full. The neighbour that it drops will contact the receiver. */
      full: f.flag
    }),
    /** Ends a neighbour relation, including a one-sided one. */
    disconnect: f.struct({
      /** False: the sender leaves the mesh. */
      alive: f.flag,
      /** The replacement neighbour, which keeps the overlay connected. */
      heir: f.orNil(contact)
    }),
    /** A sample of the origin's views on its random walk, in exchange for another. */
    shuffle: f.struct({
      /** The peers visited, origin first. */
      path,
      /** The remaining steps of the random walk. */
      ttl,
      peers
    }),
    /** Returns along the shuffle's path. */
    'shuffle-reply': f.struct({
      /** The remaining path, origin first. */
      path,
      /** True if the last node had no unvisited neighbour, which suggests an isolated cluster. */
      alone: f.flag,
      peers
    })
  }
}

export type HyParViewMessage = f.Tagged<'kind', ReturnType<typeof framesOf>>
export type NeighbourRequest = Extract<HyParViewMessage, { kind: 'neighbour' }>
export type NeighbourReply = Extract<HyParViewMessage, { kind: 'neighbour-reply' }>
export type Disconnect = Extract<HyParViewMessage, { kind: 'disconnect' }>
export type Shuffle = Extract<HyParViewMessage, { kind: 'shuffle' }>
export type ShuffleReply = Extract<HyParViewMessage, { kind: 'shuffle-reply' }>
