import type { RandomSource } from '../base/ports.ts'

const ID_BYTES = 16
/** A call of the system's generator costs as much as encoding dozens of ids. */
const IDS_PER_DRAW = 256

/** Returns a generator of unguessable ids in base64url. */
export function randomIds(rng: RandomSource): () => string {
  let bytes = Buffer.alloc(0)
  let used = 0
  return () => {
    if (used === bytes.length) [bytes, used] = [Buffer.from(rng.bytes(ID_BYTES * IDS_PER_DRAW)), 0]
    return bytes.toString('base64url', used, (used += ID_BYTES))
  }
}
