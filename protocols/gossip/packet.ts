/** Encodes and decodes signed, optionally compressed packets of rumours. */

import { ByteReader, ByteWriter, concat } from '../envelope/bytes/bytes.ts'
import { compress, inflate, inflatedLength } from '../envelope/header/compression.ts'
import { MeshError } from '../errors.ts'
import { isCompact } from '../publish-subscribe/batch.ts'
import { BatchWriter, readBatch, sealPacket } from '../publish-subscribe/codec.ts'
import {
  LIVES,
  MAX_BATCH_BYTES,
  MAX_FANOUT,
  MAX_PEER_BYTES,
  MAX_SIGNATURE_BYTES,
  MAX_TTL,
  MIN_COMPRESSED_BYTES,
  SIGNATURE_DOMAIN
} from './constants.ts'
import type { Packet, SealedPacket } from './messages.ts'

/** Rumours use the batch format of publish-subscribe. */
export { BatchWriter, sealPacket }

/** Set in the byte before the batch. */
const COMPRESSED = 1
const domain = new TextEncoder().encode(SIGNATURE_DOMAIN)

/** Encodes the signed part of a packet. `sealPacket` appends the signature. */
export function packetToSign(packet: Packet, batch: Uint8Array): Uint8Array {
  const { origin, life, number, oldest, time, ttl, fanout } = packet
  const compressed = smaller(batch)
  const body = compressed ?? batch
  const writer = new ByteWriter(body.length + 160).text(origin)
  writer.number(life).number(number).number(oldest).number(time).number(ttl).number(fanout)
  return writer
    .number(compressed === undefined ? 0 : COMPRESSED)
    .bytes(body)
    .finish()
}

export function signatureInput(signed: Uint8Array): Uint8Array {
  return concat(domain, signed)
}

/** Views into `bytes`. */
export interface OpenedPacket extends SealedPacket {
  readonly signed: Uint8Array
  readonly signature: Uint8Array
}

/** Parses the header only. Verify the signature before reading the batch. Throws `ERR_MALFORMED`. */
export function openPacket(bytes: Uint8Array): OpenedPacket {
  const reader = new ByteReader(bytes)
  const origin = reader.text(MAX_PEER_BYTES)
  const [life, number, oldest] = [reader.number(LIVES), reader.number(), reader.number()]
  const [time, ttl, fanout] = [reader.number(), reader.number(MAX_TTL), reader.number(MAX_FANOUT)]
  reader.number(COMPRESSED)
  reader.bytes(MAX_BATCH_BYTES)
  const signed = bytes.subarray(0, reader.position)
  const signature = reader.rest()
  const isWrong = number === 0 || oldest === 0 || oldest > number
  if (isWrong || signature.length === 0 || signature.length > MAX_SIGNATURE_BYTES) {
    throw new MeshError('ERR_MALFORMED', 'gossip: packet has an invalid number or signature length')
  }
  return { origin, life, number, oldest, time, ttl, fanout, bytes, signed, signature }
}

/** Calls `visit` for each rumour. `ERR_MALFORMED`, possibly after some visits, also for more than `MAX_BATCH_BYTES`. */
export function readRumours({ bytes }: SealedPacket, visit: (topic: string, message: Uint8Array) => void): void {
  const reader = new ByteReader(bytes)
  reader.text(MAX_PEER_BYTES)
  for (let field = 0; field < 6; field++) reader.number()
  const isCompressed = reader.number() === COMPRESSED
  const body = reader.bytes(MAX_BATCH_BYTES)
  const batch = isCompressed ? opened(body) : body
  if (isCompact(batch)) throw new MeshError('ERR_MALFORMED', 'gossip: a message without a topic')
  readBatch(batch, visit)
}

/** Compresses the batch. Returns undefined if that saves less than an eighth. */
function smaller(batch: Uint8Array): Uint8Array | undefined {
  if (batch.length < MIN_COMPRESSED_BYTES) return undefined
  const compressed = compress(batch, 'zstd')
  return compressed !== undefined && compressed.length < (batch.length * 7) / 8 ? compressed : undefined
}

function opened(body: Uint8Array): Uint8Array {
  if (inflatedLength(body) > MAX_BATCH_BYTES)
    throw new MeshError('ERR_MALFORMED', 'gossip: decompressed batch is too large')
  return inflate(body, 'zstd')
}
