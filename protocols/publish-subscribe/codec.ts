/** Encodes and decodes signed packets, and acknowledgement and repair frames. */

import { ByteReader, ByteWriter, concat } from '../envelope/bytes/bytes.ts'
import * as b from '../envelope/control/binary-fields.ts'
import { MeshError } from '../errors.ts'
import { CHANNELS, MAX_ASKED, MAX_PEER_BYTES, MAX_REPAIR, MAX_SIGNATURE_BYTES, SIGNATURE_DOMAIN } from './constants.ts'
import type { Packet, Repair, SignedPacket, Skip } from './messages.ts'
import { ACKNOWLEDGEMENT, SYNC } from './messages.ts'

export { BatchWriter, isSameStamp, messagesOf, readBatch, SAME_STAMP } from './batch.ts'

const domain = new TextEncoder().encode(SIGNATURE_DOMAIN)

/** Encodes the signed part of a packet. `sealPacket` appends the signature. */
export function packetToSign(packet: Packet): Uint8Array {
  const writer = new ByteWriter(packet.batch.length + 160)
  writer.text(packet.publisher).number(packet.epoch).number(packet.time).number(packet.channel).number(packet.number)
  writer.number(packet.ask?.token ?? 0)
  if (packet.ask !== undefined) {
    writer.number(packet.ask.peers.length)
    for (const peer of packet.ask.peers) writer.text(peer)
  }
  return writer.bytes(packet.batch).finish()
}

/** Prepends the signature domain. */
export function signatureInput(signed: Uint8Array): Uint8Array {
  return concat(domain, signed)
}

export function sealPacket(signed: Uint8Array, signature: Uint8Array): Uint8Array {
  return concat(signed, signature)
}

/** Views into `bytes`. `ERR_MALFORMED`. */
export function openPacket(bytes: Uint8Array): SignedPacket {
  const reader = new ByteReader(bytes)
  const publisher = reader.text(MAX_PEER_BYTES)
  const [epoch, time] = [reader.number(), reader.number()]
  const channel = reader.number(CHANNELS - 1)
  const number = reader.number()
  const token = reader.number()
  const peers: string[] = []
  if (token !== 0) {
    for (let left = reader.number(MAX_ASKED); left > 0; left--) peers.push(reader.text(MAX_PEER_BYTES))
  }
  const batch = reader.bytes(bytes.length)
  const signed = bytes.subarray(0, reader.position)
  const signature = reader.rest()
  if (number === 0 || signature.length === 0 || signature.length > MAX_SIGNATURE_BYTES) {
    throw new MeshError('ERR_MALFORMED', 'publish-subscribe: packet has an invalid number or signature length')
  }
  return {
    publisher,
    epoch,
    time,
    channel,
    number,
    ask: token === 0 ? undefined : { token, peers },
    batch,
    signed,
    signature
  }
}

export function encodeAsked(token: number, batch: Uint8Array): Uint8Array {
  return new ByteWriter(batch.length + 8).number(token).raw(batch).finish()
}

export function decodeAsked(body: Uint8Array): { token: number; batch: Uint8Array } {
  const reader = new ByteReader(body)
  return { token: reader.number(), batch: reader.rest() }
}

/** `span` is `to - from`. */
const RANGE = { epoch: b.count, channel: b.integer(0, CHANNELS - 1), from: b.count, span: b.integer(0, MAX_REPAIR - 1) }

const REPAIR = b.convert(b.struct({ ...RANGE, rest: b.repeated(b.count, 2) }), {
  decode: ({ span, rest: [joined, earliest], ...range }): Repair => {
    return {
      ...range,
      to: range.from + span,
      ...(joined !== undefined && { joined }),
      ...(earliest !== undefined && { earliest })
    }
  },
  encode: ({ to, joined, earliest, ...range }) => ({
    ...range,
    span: to - range.from,
    rest: [joined, earliest].filter((field) => field !== undefined)
  })
})

const SKIP = b.convert(b.struct({ ...RANGE, lost: b.integer(0, MAX_REPAIR) }), {
  decode: ({ span, ...skip }): Skip => ({ ...skip, to: skip.from + span }),
  encode: (skip) => ({ ...skip, span: skip.to - skip.from })
})

export const { encode: encodeAcknowledgement, decode: decodeAcknowledgement } = b.codecOf(ACKNOWLEDGEMENT)
export const { encode: encodeSync, decode: decodeSync } = b.codecOf(SYNC)
export const { encode: encodeRepair, decode: decodeRepair } = b.codecOf(REPAIR)
export const { encode: encodeSkip, decode: decodeSkip } = b.codecOf(SKIP)
