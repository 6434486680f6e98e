/** Floods of forged publications, control messages and empty RPCs on gossipsub. */

import { randomBytes } from 'node:crypto'
import { RPC } from '@libp2p/gossipsub/message'
import { packetToSign, sealPacket } from '../../../protocols/publish-subscribe/codec.ts'
import { CHANNELS, channelName } from '../../../protocols/publish-subscribe/constants.ts'
import { behindLength } from './protobuf.ts'
import { onStreams } from './raw-peers.ts'

const PROTOCOL = '/meshsub/1.2.0'
const TOPICS = Array.from({ length: CHANNELS }, (_, channel) => channelName(channel))

const rpc = (fields: Partial<RPC>): Uint8Array =>
  behindLength(RPC.encode({ subscriptions: [], messages: [], ...fields }))

/** A well-formed packet with an invalid signature. */
function forgery(publisher: string, channel: number): Uint8Array {
  const packet = {
    publisher,
    epoch: Date.now(),
    time: Date.now(),
    channel,
    number: 1,
    ask: undefined,
    batch: randomBytes(128)
  }
  const signed = packetToSign(packet)
  // The last byte counts hops.
  return Buffer.concat([sealPacket(signed, randomBytes(64)), Buffer.of(0)])
}

/** A forged publication on each channel. */
export const forgeries = onStreams(PROTOCOL, (peer) =>
  rpc({ messages: TOPICS.map((topic, channel) => ({ topic, data: forgery(peer, channel) })) })
)

const messageIDs = Array.from({ length: 50 }, () => randomBytes(16))
const GRAFTS = rpc({
  control: {
    graft: TOPICS.map((topicID) => ({ topicID })),
    ihave: TOPICS.map((topicID) => ({ topicID, messageIDs })),
    iwant: [],
    prune: TOPICS.map((topicID) => ({ topicID, peers: [] })),
    idontwant: []
  }
})

/** Grafts, prunes and announcements of nonexistent messages. */
export const grafts = onStreams(PROTOCOL, () => GRAFTS)

const EMPTY = Buffer.alloc(65_536)

/** Empty one-byte RPCs. */
export const emptyRpcs = onStreams(PROTOCOL, () => EMPTY)
