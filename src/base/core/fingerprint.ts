/**
 * Order-independent set fingerprints. A set's fingerprint is the sum of its members' summands, so it can be updated
 * incrementally.
 */

import { mix } from './hash.ts'

/** 52 bits, so that the sum of two is exact. */
const FINGERPRINTS = 2 ** 52

/**
 * Combines two 26-bit FNV-1a hashes. It is not cryptographic: a forced collision affects only the peer that forces it.
 */
export function fingerprint(text: string): number {
  let low = 0x811c9dc5
  let high = 0x050c5d1f
  for (let i = 0; i < text.length; i++) {
    low = Math.imul(low ^ text.charCodeAt(i), 0x01000193)
    high = Math.imul(high ^ text.charCodeAt(i), 0x01000193) ^ (low >>> 15)
  }
  return (high >>> 6) * 2 ** 26 + (low >>> 6)
}

/**
 * The hash of a member of a set. FNV-1a is almost linear in the last character, so without the mixing, the changes of two
 * versions or counters could cancel out in a sum, and two different sets would never be reconciled.
 */
export function summand(text: string): number {
  const hash = fingerprint(text)
  const high = mix(Math.floor(hash / 2 ** 32) ^ mix(hash))
  return (high >>> 12) * 2 ** 32 + mix(hash ^ high)
}

export function withMember(sum: number, member: number): number {
  return (sum + member) % FINGERPRINTS
}

export function withoutMember(sum: number, member: number): number {
  return (sum - member + FINGERPRINTS) % FINGERPRINTS
}
