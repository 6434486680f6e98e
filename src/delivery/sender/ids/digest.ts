import nodeCrypto from 'node:crypto'
import type { Draft } from '../../../messaging/outgoing/message-builder.ts'
import { canonicalData, type EncodedData } from './canonical-data.ts'

/** A 128-bit SHA-256 digest for message ids and contents. It is cryptographic because callers choose the input. */
export function digestOf(text: string | Uint8Array): Buffer {
  return nodeCrypto.hash('sha256', text, 'buffer').subarray(0, DIGEST_BYTES)
}

/** The same digest in hexadecimal, which needs no buffer. */
export function hexDigestOf(text: string): string {
  return nodeCrypto.hash('sha256', text).slice(0, 2 * DIGEST_BYTES)
}

export const DIGEST_BYTES = 16

/** Two Latin-1 digests of a message's type and data, by which a repeat is told from a reused id. */
export interface ContentDigests {
  /** Covers the data as it was first encoded. It is the only digest in a record that 0.1.0 wrote. */
  readonly encoded: string
  /** Covers the data's canonical encoding. It equals `encoded` in such a record. */
  readonly canonical: string
}

export function isSameContent(a: ContentDigests, b: ContentDigests): boolean {
  return a.canonical === b.canonical || a.encoded === b.encoded
}

/** The digest of a message's source, target and caller-supplied id. Undefined for a generated id. */
export function idDigestOf({ id, attributes }: Draft): string | undefined {
  if (id === undefined) return undefined
  const { source, routing } = attributes
  return digestOf(JSON.stringify([source, routing?.target, routing?.peer, routing?.instance, id])).toString('latin1')
}

export function contentDigestsOf(draft: Draft): ContentDigests {
  const { type } = draft.attributes
  const encoded = dataDigestOf(type, draft)
  const canonical = canonicalData(draft)
  const isCanonical = canonical.code === draft.code && Buffer.compare(canonical.data, draft.data) === 0
  return { encoded, canonical: isCanonical ? encoded : dataDigestOf(type, canonical) }
}

function dataDigestOf(type: string, { code, data }: EncodedData): string {
  return digestOf(Buffer.concat([digestOf(`${type}\n${code}`), data])).toString('latin1')
}
