import nodeCrypto from 'node:crypto'

/** A 128-bit SHA-256 digest for message ids and contents. It is cryptographic because callers choose the input. */
export function digestOf(text: string | Uint8Array): Buffer {
  return nodeCrypto.hash('sha256', text, 'buffer').subarray(0, DIGEST_BYTES)
}

export const DIGEST_BYTES = 16
