/** Merkle tree parameters and limits of message proofs. */

/** Bytes of a SHA-256. */
export const HASH_BYTES = 32
/** Children per node. This costs one inner hash per 15 messages; a branch for 1,000 messages takes 1.4 KB. */
export const ARITY = 16
/** Messages under one signature: a record of a link has at most 1,024. */
export const MAX_LEAVES = 65_536
/** Domain separation prefix for signatures. */
export const SIGNATURE_DOMAIN = 'phoenix-mesh messages 1'

/** Size limits of a proof's fields. */
export const MAX_CERTIFICATE_BYTES = 2_048
export const MAX_CONTEXT_BYTES = 512
export const MAX_SIGNATURE_BYTES = 256
export const MAX_STATEMENT_BYTES = 65_536
