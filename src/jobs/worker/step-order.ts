/** Keeps the order of a handler's calls the same in every attempt. */

import { DeadlineHeap, type Due } from '../../base/core/collections/deadline-heap.ts'
import type { Clock } from '../../base/ports.ts'

/**
 * Gives the handler one value in each event loop iteration, in the order in which the values were stored. Parallel
 * branches of a retry then make their next calls in the order of the first attempt, and get the same numbers.
 */
export class StepOrder {
  readonly #clock: Clock
  readonly #reclaimSlot: () => Promise<void> | undefined
  /** The calls whose values are ready, by position. */
  readonly #ready = new DeadlineHeap<Due & { resolve(): void }>()
  #isReleasing = false
  /** The handler has made a call in this iteration. */
  #isCalling = false

  constructor(clock: Clock, reclaimSlot: () => Promise<void> | undefined) {
    this.#clock = clock
    this.#reclaimSlot = reclaimSlot
  }

  /** Records a call. Returns false if timing may decide its place: it follows neither a call nor a value of this iteration. */
  called(): boolean {
    if (this.#isCalling || this.#isReleasing) return true
    this.#isCalling = true
    this.#clock.endOfIteration(() => (this.#isCalling = false))
    return false
  }

  /** Resolves when the handler may have the value. A value of an earlier attempt first waits for the iteration's other calls. */
  wait(position: number, isNew: boolean): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#ready.add({ at: position, slot: -1, resolve })
    if (this.#isReleasing) return promise
    this.#isReleasing = true
    if (isNew) this.#release()
    else this.#clock.endOfIteration(this.#release)
    return promise
  }

  readonly #release = (): void => {
    const next = this.#reclaimSlot() ?? this.#ready.take(Number.POSITIVE_INFINITY)
    this.#isReleasing = next !== undefined
    if (next instanceof Promise) void next.then(this.#release)
    else if (next !== undefined) {
      next.resolve()
      this.#clock.endOfIteration(this.#release)
    }
  }
}
