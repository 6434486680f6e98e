/** Propagates backpressure from slow subscriptions to their publishers. */

import type { Clock, Timer } from '../../base/ports.ts'
import type { Link } from '../../links/types.ts'
import type { PubSubEvent } from '../common/types.ts'

/** A subscription that can apply backpressure. */
export interface PressureSource {
  readonly owner: string
  readonly pattern: string
  /** Called on a backpressure timeout. The subscription then sheds its overflow. */
  overrun(): void
}

interface Press {
  publishers: Set<string>
  timer: Timer
}

/**
 * While a subscription with `overflow: 'reject'` is above its high watermark, its publishers' links get no credit back.
 * Frames already sent still reach all subscriptions, but the publisher soon blocks on every topic that it sends here.
 * After `stall` ms the subscription sheds its overflow until it catches up, and the others continue.
 */
export class Backpressure {
  readonly #clock: Clock
  readonly #stall: number
  readonly #emit: (event: PubSubEvent) => void
  readonly #presses = new Map<PressureSource, Press>()
  readonly #byPublisher = new Map<string, Set<PressureSource>>()
  readonly #owed = new Map<string, { link: Link; bytes: number }[]>()
  readonly #released: () => void
  /** When the current period of backpressure began and when it last paused, in wall-clock ms. */
  #pressedSince = 0
  #releasedAt = Number.NEGATIVE_INFINITY

  /** `stall` is in ms. `released` is called when backpressure ends, to resume publishers. */
  constructor(clock: Clock, stall: number, emit: (event: PubSubEvent) => void, released: () => void) {
    this.#released = released
    this.#clock = clock
    this.#emit = emit
    this.#stall = stall
  }

  /**
   * The earliest wall-clock time at which an arriving message may have been held back at its publisher. It is the
   * current time without backpressure. Pauses shorter than `stall` do not end a period of backpressure.
   */
  backlogSince(): number {
    const now = this.#clock.now()
    return this.#presses.size > 0 || now - this.#releasedAt < this.#stall ? this.#pressedSince : now
  }

  /** Slows the publisher until the subscription is released. */
  press(publisher: string, subscription: PressureSource): void {
    let press = this.#presses.get(subscription)
    if (press === undefined) {
      this.#pressedSince = this.backlogSince()
      press = { publishers: new Set(), timer: this.#timer(publisher, subscription) }
      this.#presses.set(subscription, press)
    }
    if (press.publishers.has(publisher)) return
    press.publishers.add(publisher)
    const congested = this.#byPublisher.get(publisher)
    if (congested === undefined) this.#byPublisher.set(publisher, new Set([subscription]))
    else congested.add(subscription)
    this.#report(publisher, subscription, false)
  }

  #report(publisher: string, { owner, pattern }: PressureSource, released: boolean): void {
    this.#emit({ kind: 'slow-consumer', owner, pattern, publisher, released })
  }

  #timer(publisher: string, subscription: PressureSource): Timer {
    return this.#clock.after(this.#stall, () => {
      subscription.overrun()
      this.#report(publisher, subscription, true)
      this.release(subscription)
    })
  }

  release(subscription: PressureSource): void {
    const press = this.#presses.get(subscription)
    if (press === undefined) return
    press.timer.cancel()
    this.#presses.delete(subscription)
    this.#releasedAt = this.#clock.now()
    for (const publisher of press.publishers) {
      const congested = this.#byPublisher.get(publisher)
      congested?.delete(subscription)
      if (congested === undefined || congested.size > 0) continue
      this.#byPublisher.delete(publisher)
      this.#returnCredit(publisher)
    }
    this.#released()
  }

  #returnCredit(publisher: string): void {
    const owed = this.#owed.get(publisher) ?? []
    this.#owed.delete(publisher)
    for (const { link, bytes } of owed) if (!link.closed) link.consumed(bytes)
  }

  /** Returns the credit of a processed frame, now or when backpressure ends. */
  credit(link: Link, bytes: number): void {
    if (!this.#byPublisher.has(link.peer)) {
      if (!link.closed) link.consumed(bytes)
      return
    }
    const owed = this.#owed.get(link.peer)
    if (owed === undefined) this.#owed.set(link.peer, [{ link, bytes }])
    else owed.push({ link, bytes })
  }

  stop(): void {
    for (const subscription of [...this.#presses.keys()]) this.release(subscription)
  }
}
