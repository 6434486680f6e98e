/** Encodes and decodes the frames of the subscriber listings protocol. */

import { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { MAX_ADDRESS_BYTES, MAX_ADDRESSES } from '../overlay/constants.ts'
import { MAX_PEER_BYTES, MAX_SIGNATURE_BYTES, MAX_TOPIC_BYTES } from '../publish-subscribe/constants.ts'
import { LISTING_BUCKETS, LISTING_SIGNATURE_DOMAIN, MAX_LISTED_PATTERNS } from './constants.ts'
import type { Listing, ListingId, SignedListing } from './messages.ts'

const DOMAIN = new TextEncoder().encode(LISTING_SIGNATURE_DOMAIN)

function writeId({ peer, incarnation, version }: ListingId): ByteWriter {
  return new ByteWriter().text(peer).number(incarnation).number(version)
}

function readId(reader: ByteReader): ListingId {
  return { peer: reader.text(MAX_PEER_BYTES, 1), incarnation: reader.number(), version: reader.number() }
}

export function encodeListingId(id: ListingId): Uint8Array {
  return writeId(id).finish()
}

/** Throws `ERR_MALFORMED`. */
export function decodeListingId(body: Uint8Array): ListingId {
  return readId(new ByteReader(body))
}

/** The signed part of a listing. */
export function encodeListing(listing: Listing): Uint8Array {
  const writer = writeId(listing).number(listing.expires)
  for (const texts of [listing.addresses, listing.patterns]) {
    writer.number(texts.length)
    for (const text of texts) writer.text(text)
  }
  return writer.finish()
}

export function listingSignatureInput(signed: Uint8Array): Uint8Array {
  return new ByteWriter(DOMAIN.length + signed.length).raw(DOMAIN).raw(signed).finish()
}

export function sealListing(signed: Uint8Array, signature: Uint8Array): Uint8Array {
  return new ByteWriter().raw(signed).bytes(signature).finish()
}

/** Copies `body`. Does not verify the signature or validate the patterns. Throws `ERR_MALFORMED`. */
export function decodeListing(body: Uint8Array): SignedListing {
  const blob = new Uint8Array(body)
  const reader = new ByteReader(blob)
  const texts = (count: number, bytes: number): string[] =>
    Array.from({ length: reader.number(count) }, () => reader.text(bytes, 1))
  const id = readId(reader)
  const expires = reader.number()
  const addresses = texts(MAX_ADDRESSES, MAX_ADDRESS_BYTES)
  const patterns = texts(MAX_LISTED_PATTERNS, MAX_TOPIC_BYTES)
  const signed = blob.subarray(0, reader.position)
  const signature = reader.bytes(MAX_SIGNATURE_BYTES)
  reader.end()
  return { ...id, expires, addresses, patterns, blob, signed, signature }
}

export function encodeListingSummary(fingerprints: readonly number[]): Uint8Array {
  const writer = new ByteWriter(8 * LISTING_BUCKETS)
  for (const fingerprint of fingerprints) writer.number(fingerprint)
  return writer.finish()
}

/** Throws `ERR_MALFORMED`. */
export function decodeListingSummary(body: Uint8Array): number[] {
  const reader = new ByteReader(body)
  return Array.from({ length: LISTING_BUCKETS }, () => reader.number())
}

export function encodeMeet(pattern: string): Uint8Array {
  return new ByteWriter().text(pattern).finish()
}

/** Returns the listed pattern on which the sender publishes. Throws `ERR_MALFORMED`. */
export function decodeMeet(body: Uint8Array): string {
  return new ByteReader(body).text(MAX_TOPIC_BYTES, 1)
}
