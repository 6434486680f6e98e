import type { Clock } from '../base/ports.ts'
import type { OrderedMessage } from './ordered-message.ts'

type Waited = Parameters<OrderedMessage['deliver']>[0]

interface Deferred {
  readonly item: OrderedMessage
  readonly waited: Waited
  readonly late: boolean
}

/**
 * Held publications that are released before their readers get to run. With one more run of up to 1,024, they fit a
 * subscription's default queue.
 */
const RELEASE_STEP = 512

/**
 * Passes ordered messages to handlers and subscriptions so that application code observes their order.
 *
 * A handler starts synchronously, but a subscription's reader resumes later in the iteration. A direct message that follows
 * a publication in the same iteration is therefore deferred to the end of the iteration, with everything after it. This includes
 * a late duplicate, which would otherwise be handled in its place, too early.
 *
 * A backlog of publications is released in steps, because all at once it would overflow the queue of a reader that
 * keeps up.
 */
export class OrderedDispatcher {
  readonly #clock: Pick<Clock, 'endOfIteration'>
  /** A publication was delivered since the last step. */
  #read = false
  /** Held or deferred publications delivered since the last step. */
  #released = 0
  /** Deferred publications for which no step is scheduled yet. */
  #unscheduled = 0
  /** The deferred messages from `#head` on. */
  #deferred: Deferred[] = []
  #head = 0

  constructor(clock: Pick<Clock, 'endOfIteration'>) {
    this.#clock = clock
  }

  /** `fresh` means that the message has just arrived and must retain its bytes if it is deferred. */
  deliver(item: OrderedMessage, waited: Waited, fresh: boolean): void {
    if (this.#deferred.length === 0 && this.#admit(item, fresh)) item.deliver(waited)
    else this.#defer({ item, waited, late: false }, fresh)
  }

  /** Passes on a message whose successors were already delivered. */
  late(item: OrderedMessage): void {
    if (this.#deferred.length === 0 && this.#admit(item, true)) item.late()
    else this.#defer({ item, waited: undefined, late: true }, true)
  }

  /** Delivers all deferred messages immediately. */
  stop(): void {
    const remaining = this.#deferred.slice(this.#head)
    this.#deferred = []
    this.#head = 0
    for (const deferred of remaining) deliver(deferred)
  }

  /** Returns whether the message may be delivered now, and if so records that it is. */
  #admit({ published, length = 1 }: OrderedMessage, fresh: boolean): boolean {
    if (!published) return !this.#read
    if (!fresh) {
      if (this.#released >= RELEASE_STEP) return false
      this.#released += length
    }
    if (!this.#read) {
      this.#read = true
      this.#clock.endOfIteration(this.#step)
    }
    return true
  }

  /**
   * Deferred direct messages withhold their sender's credit. Publications do not, so they schedule enough steps to be
   * released in the iteration in which they arrive.
   */
  #defer(deferred: Deferred, fresh: boolean): void {
    const { item } = deferred
    if (fresh) item.wait(true)
    this.#deferred.push(deferred)
    if (item.published) this.#unscheduled += item.length ?? 1
    for (; this.#unscheduled >= RELEASE_STEP; this.#unscheduled -= RELEASE_STEP) this.#clock.endOfIteration(this.#step)
  }

  /** Readers have run since the previous step, because microtasks run between end-of-iteration callbacks. */
  readonly #step = (): void => {
    this.#read = false
    this.#released = 0
    while (this.#head < this.#deferred.length && this.#admit(this.#deferred[this.#head]!.item, false)) {
      deliver(this.#deferred[this.#head++]!)
    }
    if (2 * this.#head < this.#deferred.length) return
    this.#deferred = this.#deferred.slice(this.#head)
    this.#head = 0
  }
}

function deliver({ item, waited, late }: Deferred): void {
  if (late) item.late()
  else item.deliver(waited)
}
