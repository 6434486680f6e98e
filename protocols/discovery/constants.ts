/** Identifiers and limits of the discovery protocol. */

/** Discovery protocol id. The lane is always `normal`. */
export const DISCOVERY = '/phoenix/discovery/1.0.0'

/** The membership entry whose value changes whenever a node's answers may have changed. */
export const DIGEST_KEY = 'contracts'

/** Frame kinds. All consume credit. */
export const Kind = { query: 0x10, chunk: 0x11, end: 0x12 } as const

/** Fits the smallest frame limit that a node can have. */
export const MAX_FRAME_BYTES = 60 * 1024
/** The JSON description of one contract. */
export const MAX_CONTRACT_BYTES = 512 * 1024
/** All chunks of one answer. */
export const MAX_ANSWER_BYTES = 8 * 1024 * 1024
/** Maximum nesting of a description, which protects recursive readers. */
export const MAX_DEPTH = 128
/** Name patterns in one query. */
export const MAX_PATTERNS = 256
/** The longest `maxDuration` of an operation: 34 years. */
export const MAX_DURATION_MS = 2 ** 40
