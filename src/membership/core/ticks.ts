/** Decides when the membership machine needs its next tick. */

import type { MembershipInput } from './effects.ts'
import { pingInterval } from './liveness.ts'
import { tickInterval } from './options.ts'
import type { MembershipView } from './view/view.ts'

/** Ping intervals for which ticks stay fast after an event. They cover the first retries of dials and digests. */
const ACTIVE_INTERVALS = 3

/**
 * An idle node ticks only to send a heartbeat, or when one that it expects is late. It ticks at the full rate while a
 * member is in doubt or a connection is in use, and for a while after any input that is not routine.
 */
export class Ticks {
  /** When the next tick is due, in monotonic ms. It is infinite before the first one. */
  dueAt = Number.POSITIVE_INFINITY
  readonly #view: MembershipView
  /** Monotonic ms. */
  #activeUntil = Number.NEGATIVE_INFINITY
  /** The next tick comes no sooner than this monotonic time. */
  #earliest = Number.NEGATIVE_INFINITY

  constructor(view: MembershipView) {
    this.#view = view
  }

  /** Call it after an input has been handled. `heartbeatAt` is when the next heartbeat is due, in monotonic ms. */
  plan(input: MembershipInput, heartbeatAt: number, isJoined: boolean): void {
    const view = this.#view
    const { now, steady, contacts, tickOrigin } = view
    if (!isRoutine(view, input) || !isJoined) this.#activeUntil = now + ACTIVE_INTERVALS * pingInterval(view)
    // An overdue tick keeps its time, because its lag is measured from there.
    if (input.kind !== 'tick' && (this.dueAt <= now || this.dueAt === Number.POSITIVE_INFINITY)) return
    let needed = now < this.#activeUntil || view.doubted.size > 0 ? now : heartbeatAt
    for (const { isInUse, followedUntil, heardAt, pingAt } of contacts.values()) {
      if (needed <= now) break
      const quietAt = isInUse || steady < followedUntil ? steady : Math.max(heardAt + pingInterval(view), pingAt)
      needed = Math.min(needed, now + quietAt - steady)
    }
    const interval = tickInterval(view.options)
    // A timer can fire just before its time, and must not be set for that time again.
    if (input.kind === 'tick') this.#earliest = now + interval / 5
    const earliest = Math.max(now, this.#earliest)
    this.dueAt = tickOrigin + Math.ceil((Math.max(earliest, needed - interval / 10) - tickOrigin) / interval) * interval
  }
}

function isRoutine(view: MembershipView, input: MembershipInput): boolean {
  if (input.kind === 'tick') return input.awaited !== true && input.lag <= tickInterval(view.options)
  // A large mesh always changes somewhere. Its updates start no dials, and the ticks for heartbeats can forward them.
  if (input.kind === 'receive') return view.sparse || ['heartbeat', 'ping', 'pong'].includes(input.message.kind)
  return input.kind === 'bootstrap' || input.kind === 'flush'
}
