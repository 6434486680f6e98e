/** Randomness from the system's cryptographic generator. */

import { randomBytes, randomFillSync } from 'node:crypto'
import type { RandomSource } from '../base/ports.ts'

/** Words are generated in blocks, because each call to the generator costs about 1 µs. */
const BLOCK = 1024

const block = new Uint32Array(BLOCK)
let used = BLOCK

export const systemRng: RandomSource = {
  random() {
    if (used === BLOCK) {
      randomFillSync(block)
      used = 0
    }
    return block[used++]! / 2 ** 32
  },
  bytes: (length) => new Uint8Array(randomBytes(length))
}
