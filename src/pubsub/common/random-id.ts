import type { RandomSource } from '../../base/ports.ts'

/** Random, so that a restart or a restored data folder does not repeat an id. */
export function randomId(rng: RandomSource): number {
  return Buffer.from(rng.bytes(6)).readUIntBE(0, 6)
}
