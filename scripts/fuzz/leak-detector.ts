/** Detects growth of retained memory during fuzzing. */

import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** Tolerated growth in MiB. All decoders together retain about 2. */
const BOUND = 32

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

export class LeakDetector {
  #held = heldMiB()

  /** MiB that came to be held since it was made or last said so; 0 where that is within bounds. */
  look(): number {
    // Garbage is collected only where it looks bad: that takes a while.
    if (heldMiB() - this.#held <= BOUND) return 0
    collect()
    const before = this.#held
    this.#held = heldMiB()
    const grown = this.#held - before
    return grown > BOUND ? grown : 0
  }
}

function heldMiB(): number {
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return (heapUsed + arrayBuffers) / 2 ** 20
}
