/**
 * Hash functions for rendezvous hashing (Thaler and Ravishankar, "Using Name-Based Mappings to Increase Hit Rates",
 * 1998). They must mix well and give the same result on every node, but need not be cryptographic.
 */

/** 32-bit FNV-1a over the first `length` UTF-16 code units. Apply `>>> 0` for an unsigned result. */
export function fnv1a(text: string, length = text.length, basis = 0x811c9dc5): number {
  let hash = basis
  for (let i = 0; i < length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
  return hash
}

/** A well-mixed, unsigned 32-bit hash. */
export function hashText(text: string): number {
  return mix(fnv1a(text))
}

/** The hash of an agent instance. */
export function memberHash(peer: string, instance: string): number {
  return hashText(`${peer}/${instance}`)
}

/**
 * The rendezvous score. The member with the highest score owns the key. `key` comes from `hashText`, and `member` from
 * `memberHash`.
 */
export function affinity(key: number, member: number): number {
  return mix(key ^ Math.imul(member, 0x9e3779b1))
}

/** The finalizer of MurmurHash3: every input bit affects every output bit. */
export function mix(hash: number): number {
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35)
  return (hash ^ (hash >>> 16)) >>> 0
}
