/** Rate-limits each peer's gossipsub RPCs before they are decoded. */

import type { GossipSub } from '@libp2p/gossipsub'
import type { PeerId } from '@libp2p/interface'
import type { Uint8ArrayList } from 'uint8arraylist'
import { Cursor } from '../../../protocols/envelope/bytes/varint.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { GOSSIP_LIMITS } from '../../../protocols/publish-subscribe/constants.ts'
import { systemClock } from '../../system/clock.ts'
import { RebroadcastLimiter } from '../core/rebroadcast-limiter.ts'
import { guardError } from './guard-error.ts'

/** Private members of gossipsub. */
interface Reader {
  acceptFrom(peer: string): boolean
  pipePeerReadStream(peer: PeerId, rpcs: AsyncIterable<Uint8ArrayList | Uint8Array>): Promise<void>
}

/** The part of the connection gate that the guard uses. */
export interface GossipGate {
  /** The address whose limits apply to a peer. */
  addressOf(peer: string): string | undefined
  /** Disconnects an abusive peer. */
  expel(peer: string, protocol: string, error: MeshError): void
}

/** Protobuf tag of a published message in an RPC. */
const MESSAGE = (2 << 3) | 2
/** This much control data takes as long to decode as one short RPC, about 25 µs. */
const BYTES_PER_UNIT = 256

const cursor = new Cursor()

/** Estimates an RPC's decoding cost, in units of one short RPC. */
export function weightOf(rpc: Uint8Array): number {
  let messages = 0
  let rest = rpc.length
  cursor.open(rpc)
  try {
    while (cursor.position < rpc.length) {
      const tag = cursor.varint()
      const length = cursor.varint()
      // Every field of a valid RPC is length-delimited.
      if ((tag & 7) !== 2) break
      cursor.position += length
      if (tag !== MESSAGE) continue
      messages++
      rest -= length
    }
  } catch {
    // Gossipsub will reject the malformed RPC.
  }
  return 1 + messages + Math.floor(Math.max(0, rest) / BYTES_PER_UNIT)
}

/**
 * Gossipsub limits how it acts on control messages but not their decoding: 64 KiB of empty RPCs costs about 0.27 s.
 * Returns a function to call for each valid message.
 */
export function guardGossip(gossip: GossipSub, gate: GossipGate): () => void {
  const repetition = new RebroadcastLimiter(GOSSIP_LIMITS, systemClock.monotonic())
  const reader = readerOf(gossip)
  const read = reader.pipePeerReadStream.bind(gossip)
  reader.pipePeerReadStream = (peerId, rpcs) => {
    const peer = peerId.toString()
    const may = repetition.listen(peer, gate.addressOf(peer))
    async function* within() {
      for await (const list of rpcs) {
        const rpc = list.subarray()
        if (!may(weightOf(rpc), systemClock.monotonic())) {
          return gate.expel(peer, 'gossipsub', new MeshError('ERR_LIMIT', `${peer} exceeded the gossipsub rate limit`))
        }
        yield rpc
      }
    }
    return read(peerId, within())
  }
  return () => repetition.heard()
}

/** Reports each RPC that gossipsub ignores because its sender is graylisted. */
export function onIgnored(gossip: GossipSub, ignored: (peer: string) => void): void {
  const reader = readerOf(gossip)
  const accepts = reader.acceptFrom.bind(gossip)
  reader.acceptFrom = (peer) => {
    const accepted = accepts(peer)
    if (!accepted) ignored(peer)
    return accepted
  }
}

function readerOf(gossip: GossipSub): Reader {
  const reader = gossip as unknown as Reader
  if (typeof reader.acceptFrom === 'function' && typeof reader.pipePeerReadStream === 'function') return reader
  throw guardError('the gossipsub rate limit', '@libp2p/gossipsub')
}
