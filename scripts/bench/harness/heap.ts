/** Measures retained and peak memory. */

import { setTimeout as delay } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** Label for heap growth after a full collection. One MB is 10^6 bytes. */
export const HEAP_HELD = 'MB of heap held'

/** Interval between samples or collections, in ms. */
const INTERVAL = 20
/** V8 frees array buffers on another thread, and finalised objects need a further collection. */
const COLLECTIONS = 3

export interface Memory {
  /** Heap bytes plus external memory such as array buffers. */
  heap: number
  /** Resident set size in bytes. */
  resident: number
}

function memory(): Memory {
  const { heapUsed, external, rss } = process.memoryUsage()
  return { heap: heapUsed + external, resident: rss }
}

/** Measures the memory retained after full collections. */
export async function held(): Promise<Memory> {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  for (let i = 0; i < COLLECTIONS; i++) {
    collect()
    await delay(INTERVAL)
  }
  return memory()
}

/** Samples peak memory use until stopped. */
export class Peak {
  readonly #most: Memory = memory()
  readonly #timer = setInterval(() => this.#look(), INTERVAL)

  #look(): void {
    const { heap, resident } = memory()
    this.#most.heap = Math.max(this.#most.heap, heap)
    this.#most.resident = Math.max(this.#most.resident, resident)
  }

  stop(): Memory {
    clearInterval(this.#timer)
    this.#look()
    return this.#most
  }
}
