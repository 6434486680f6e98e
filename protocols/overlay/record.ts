/** Encodes, signs and verifies member records. */

import { concat } from '../envelope/bytes/bytes.ts'
import { codecOf } from '../envelope/control/field-codecs.ts'
import * as f from '../envelope/control/fields.ts'
import { MeshError } from '../errors.ts'
import {
  MAX_ADDRESS_BYTES,
  MAX_ADDRESSES,
  MAX_LABEL_BYTES,
  MAX_PEER_BYTES,
  MAX_RECORD_BYTES,
  MAX_SIGNATURE_BYTES,
  RECORD_SIGNATURE_DOMAIN
} from './constants.ts'
import { OVERLAY_FORMAT as format } from './pack.ts'

const label = f.text(MAX_LABEL_BYTES)

const RECORD = f.struct({
  peer: f.name(MAX_PEER_BYTES),
  name: label,
  region: f.orNil(label),
  zone: f.orNil(label),
  addresses: f.list(f.text(MAX_ADDRESS_BYTES), MAX_ADDRESSES),
  /** The start time in wall-clock ms, or the previous incarnation plus one if that is higher. */
  incarnation: f.count,
  /** In the owner's wall-clock ms. It orders the records of an incarnation, and is never compared with a clock. */
  expires: f.count
})

/** A member's self-signed description for one incarnation. */
export type OverlayRecord = f.Infer<typeof RECORD>

/** A record with its signed encoding, which is forwarded unchanged. */
export interface SignedRecord {
  readonly record: OverlayRecord
  readonly blob: Uint8Array
}

/** The field of a frame that holds a signed record. Decoding does not check the signature. */
export const SIGNED_RECORD = f.convert(f.bytes(), {
  decode: (blob): SignedRecord => ({ record: decodeSignedRecord(blob).record, blob }),
  encode: ({ blob }) => blob
})

/** A record with its signed bytes and its signature. */
export interface SealedRecord {
  record: OverlayRecord
  bytes: Uint8Array
  signature: Uint8Array
}

const DOMAIN = new TextEncoder().encode(RECORD_SIGNATURE_DOMAIN)

const BLOB = f.tuple(f.bytes(MAX_RECORD_BYTES), f.bytes(MAX_SIGNATURE_BYTES))
const blobs = codecOf('signed record', BLOB, { maxBytes: MAX_RECORD_BYTES + MAX_SIGNATURE_BYTES, format })

export const { encode: encodeRecord, decode: decodeRecord } = codecOf('member record', RECORD, { format })

/** The signature input: the domain, followed by the record's bytes. */
export function signingInput(recordBytes: Uint8Array): Uint8Array {
  return concat(DOMAIN, recordBytes)
}

/** Encodes `[record bytes, signature]`, the form used in deltas and in the directory. */
export function encodeSignedRecord(recordBytes: Uint8Array, signature: Uint8Array): Uint8Array {
  return blobs.encode([recordBytes, signature])
}

/** Does not check the signature; see `verifySignedRecord`. Throws `ERR_MALFORMED`. */
export function decodeSignedRecord(blob: Uint8Array): SealedRecord {
  const [bytes, signature] = blobs.decode(blob)
  return { record: decodeRecord(bytes), bytes, signature }
}

export type Sign = (input: Uint8Array) => Promise<Uint8Array>
export type Verify = (peer: string, input: Uint8Array, signature: Uint8Array) => Promise<boolean>

/**
 * @example
 * const signed = await signRecord(record, (input) => host.sign(input))
 * await store.put(`/phoenix-host/${record.peer}`, signed.blob)
 */
export async function signRecord(record: OverlayRecord, sign: Sign): Promise<SignedRecord> {
  const recordBytes = encodeRecord(record)
  decodeRecord(recordBytes)
  return { record, blob: encodeSignedRecord(recordBytes, await sign(signingInput(recordBytes))) }
}

/** Throws `ERR_MALFORMED`, or `ERR_UNTRUSTED` if the record's peer did not sign it. */
export async function verifySignedRecord(blob: Uint8Array, verify: Verify): Promise<SignedRecord> {
  const sealed = decodeSignedRecord(blob)
  if (!(await verify(sealed.record.peer, signingInput(sealed.bytes), sealed.signature))) {
    throw new MeshError('ERR_UNTRUSTED', `the record of ${sealed.record.peer} has an invalid signature`)
  }
  return { record: sealed.record, blob }
}
