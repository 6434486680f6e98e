import { randomBytes } from 'node:crypto'

/** Generates payloads of `bytes` bytes by stamping a sequence number onto a block of noise, or onto a copy of it. */
export function payloads(bytes: number, reuses = false): () => Uint8Array {
  const block = new Uint8Array(randomBytes(bytes))
  let sequence = 0
  return () => {
    const payload = reuses ? block : new Uint8Array(block)
    payload[0] = sequence
    payload[1] = sequence >> 8
    payload[2] = sequence++ >> 16
    return payload
  }
}
