/** Raw Kademlia messages and a flood of DHT lookups. */

import { randomBytes } from 'node:crypto'
import { KAD_PROTOCOL } from '../../../protocols/directory/constants.ts'
import { behindLength, field } from './protobuf.ts'
import { asRawPeers } from './raw-peers.ts'

/** libp2p's Kademlia message types. */
export const Ask = { addProvider: 2, findNode: 4 } as const

/** A length-prefixed Kademlia message with a random 32-byte key. */
export function about(type: number): Uint8Array {
  const key = Buffer.concat([Buffer.of(0x12, 0x20), randomBytes(32)])
  const message = Buffer.concat([Buffer.of(0x08, type, 0x12, key.length), key])
  return Buffer.concat([Buffer.of(message.length), message])
}

/** A length-prefixed PUT_VALUE message. */
export function putting(key: string, value: Uint8Array): Uint8Array {
  const record = Buffer.concat([field(1, Buffer.from(key)), field(2, value)])
  return behindLength(Buffer.concat([field(2, Buffer.from(key)), field(3, record)]))
}

/** Lookups that each return 20 peers with their addresses. */
export const lookups = asRawPeers(async (stranger) => {
  const stream = await stranger.open(KAD_PROTOCOL).catch(() => undefined)
  if (stream?.status !== 'open') return
  stream.send(Buffer.concat(Array.from({ length: 100 }, () => about(Ask.findNode))))
  await stream.close().catch(() => {})
})
