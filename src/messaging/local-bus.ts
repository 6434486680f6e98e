/** The task queue that delivers messages between agents on one node. */

import { attemptAll } from '../base/attempt-all.ts'
import type { Clock } from '../base/ports.ts'

/** Yield to the event loop after this long, which bounds the delay of timers and I/O. */
const YIELD_AFTER_MS = 20
/** Also yield after this many rounds, for virtual clocks. A limit of 4,096 halved the throughput. */
const YIELD_AFTER_ROUNDS = 16_384
/** Tasks between clock readings. */
const CLOCK_CHECK_TASKS = 64

/**
 * Delivery is asynchronous and FIFO. One microtask runs all queued tasks. The bus periodically yields to the event
 * loop, so agents that reply to each other forever neither starve I/O nor trigger load shedding.
 */
export class LocalBus {
  readonly #clock: Pick<Clock, 'endOfIteration' | 'monotonic'>
  #tasks: (() => void)[] = []
  #rounds = 0
  /** Tasks run since the last clock reading. */
  #ran = 0
  /** The time of the last yield, in monotonic ms. */
  #since = 0

  constructor(clock: Pick<Clock, 'endOfIteration' | 'monotonic'>) {
    this.#clock = clock
  }

  post(task: () => void): void {
    if (this.#tasks.push(task) > 1) return
    if (++this.#rounds >= YIELD_AFTER_ROUNDS || this.#late()) this.#yield()
    else queueMicrotask(this.#run)
  }

  #late(): boolean {
    if (this.#ran < CLOCK_CHECK_TASKS) return false
    this.#ran = 0
    return this.#clock.monotonic() - this.#since >= YIELD_AFTER_MS
  }

  #yield(): void {
    this.#rounds = 0
    this.#since = this.#clock.monotonic()
    this.#clock.endOfIteration(this.#run)
  }

  readonly #run = (): void => {
    const tasks = this.#tasks
    this.#tasks = []
    this.#ran += tasks.length
    attemptAll(tasks, run)
  }
}

function run(task: () => void): void {
  task()
}
