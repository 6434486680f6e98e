import { randomBytes } from 'node:crypto'

/** Generates payloads of `bytes` bytes by stamping a sequence number onto a block of noise. */
export function payloads(bytes: number): () => Uint8Array {
  const block = randomBytes(bytes)
  let sequence = 0
  return () => {
    const payload = new Uint8Array(block)
    payload[0] = sequence
    payload[1] = sequence >> 8
    payload[2] = sequence++ >> 16
    return payload
  }
}
