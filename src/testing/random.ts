import { fnv1a } from '../base/core/hash.ts'
import type { RandomSource } from '../base/ports.ts'

/**
 * A seeded random source: sfc32 (Chris Doty-Humphrey, PractRand). It passes BigCrush and uses only 32-bit integers, so
 * every machine produces the same sequence. It is not cryptographically secure.
 *
 * The seed is a string, so independent streams can be named: `'42/node-3/disk'`.
 */
export function seededRng(seed: string): RandomSource {
  const random = sfc32(seed)
  return {
    random,
    bytes(length) {
      const bytes = new Uint8Array(length)
      for (let i = 0; i < length; i++) bytes[i] = random() * 256
      return bytes
    }
  }
}

function sfc32(seed: string): () => number {
  let a = fnv1a(seed, seed.length, 0x811c9dc5)
  let b = fnv1a(seed, seed.length, 0x9e3779b9)
  let c = fnv1a(seed, seed.length, 0x243f6a88)
  let counter = 1
  const next = (): number => {
    const sum = (a + b + counter) | 0
    counter = (counter + 1) | 0
    a = b ^ (b >>> 9)
    b = (c + (c << 3)) | 0
    c = ((c << 21) | (c >>> 11)) + sum
    return sum >>> 0
  }
  for (let i = 0; i < 15; i++) next()
  return () => next() / 2 ** 32
}
