import type { Clock } from '../base/ports.ts'
import type { OrderedMessage } from './ordered-message.ts'

type Waited = Parameters<OrderedMessage['hand']>[0]

interface Deferred {
  readonly item: OrderedMessage
  readonly waited: Waited
  readonly late: boolean
}

/**
 * Passes ordered messages to handlers and subscriptions so that application code observes their order.
 *
 * A handler starts synchronously, but a subscription's reader resumes later in the turn. A direct message that follows
 * a publication in the same turn is therefore deferred to the end of the turn, with everything after it. This includes
 * a late duplicate, which would otherwise be handled in its place, too early.
 */
export class OrderedDispatcher {
  readonly #clock: Pick<Clock, 'endOfTurn'>
  /** A publication was delivered in this turn. */
  #read = false
  #deferred: Deferred[] = []

  constructor(clock: Pick<Clock, 'endOfTurn'>) {
    this.#clock = clock
  }

  /** `fresh` means that the message has just arrived and must retain its bytes if it is deferred. */
  hand(item: OrderedMessage, waited: Waited, fresh: boolean): void {
    if (!this.#defers(item)) item.hand(waited)
    else this.#defer({ item, waited, late: false }, fresh)
  }

  /** Passes on a message whose successors were already delivered. */
  late(item: OrderedMessage): void {
    if (!this.#defers(item)) item.late()
    else this.#defer({ item, waited: undefined, late: true }, true)
  }

  /** Delivers all deferred messages immediately. */
  stop(): void {
    for (const { item, waited, late } of this.#deferred.splice(0)) {
      if (late) item.late()
      else item.hand(waited)
    }
  }

  #defers({ published }: OrderedMessage): boolean {
    if (this.#deferred.length > 0 || (this.#read && !published)) return true
    if (published && !this.#read) {
      this.#read = true
      this.#clock.endOfTurn(this.#turn)
    }
    return false
  }

  /** Deferred messages withhold their sender's credit, which bounds the queue. */
  #defer(deferred: Deferred, fresh: boolean): void {
    if (fresh) deferred.item.wait(true)
    this.#deferred.push(deferred)
  }

  readonly #turn = (): void => {
    this.#read = false
    const deferred = this.#deferred
    this.#deferred = []
    for (const { item, waited, late } of deferred) {
      if (late) this.late(item)
      else this.hand(item, waited, false)
    }
  }
}
