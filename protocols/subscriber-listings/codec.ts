/** Encodes and decodes the frames of the subscriber listings protocol. */

import { ByteReader, ByteWriter, concat } from '../envelope/bytes/bytes.ts'
import * as b from '../envelope/control/binary-fields.ts'
import { MAX_SIGNATURE_BYTES } from '../publish-subscribe/constants.ts'
import { LISTING_BUCKETS, LISTING_SIGNATURE_DOMAIN } from './constants.ts'
import { LISTING, LISTING_ID, PATTERN, type SignedListing } from './messages.ts'

const DOMAIN = new TextEncoder().encode(LISTING_SIGNATURE_DOMAIN)

export const { encode: encodeListingId, decode: decodeListingId } = b.codecOf(b.struct(LISTING_ID))

/** The body is the listed pattern on which the sender publishes. */
export const { encode: encodeMeet, decode: decodeMeet } = b.codecOf(PATTERN)

/** The signed part of a listing. */
export const encodeListing = b.codecOf(LISTING).encode

export function listingSignatureInput(signed: Uint8Array): Uint8Array {
  return concat(DOMAIN, signed)
}

export function sealListing(signed: Uint8Array, signature: Uint8Array): Uint8Array {
  return new ByteWriter().raw(signed).bytes(signature).finish()
}

/** Copies `body`. Does not verify the signature or validate the patterns. Throws `ERR_MALFORMED`. */
export function decodeListing(body: Uint8Array): SignedListing {
  const blob = new Uint8Array(body)
  const reader = new ByteReader(blob)
  const listing = LISTING.read(reader)
  const signed = blob.subarray(0, reader.position)
  const signature = reader.bytes(MAX_SIGNATURE_BYTES)
  reader.end()
  return { ...listing, blob, signed, signature }
}

/** `remaining` is in ms. */
export function encodeTimedListing({ remaining, listing }: { remaining: number; listing: SignedListing }): Uint8Array {
  return new ByteWriter().number(remaining).raw(listing.blob).finish()
}

/** See `decodeListing`. */
export function decodeTimedListing(body: Uint8Array): { remaining: number; listing: SignedListing } {
  const reader = new ByteReader(body)
  return { remaining: reader.number(), listing: decodeListing(reader.rest()) }
}

export const encodeListingSummary = b.codecOf(b.repeated(b.count)).encode

/** Returns one fingerprint for each bucket. Throws `ERR_MALFORMED`. */
export function decodeListingSummary(body: Uint8Array): number[] {
  const reader = new ByteReader(body)
  const fingerprints = Array.from({ length: LISTING_BUCKETS }, () => reader.number())
  reader.end()
  return fingerprints
}
