/** Announces local subscriptions through the membership view. */

import { abortable } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Membership } from '../../membership/types.ts'
import type { InterestEntry } from '../core/interest.ts'
import { SUBSCRIPTION_PREFIX } from './interest-view.ts'

/** A publisher that is out of reach for this long still hears of a deletion. */
export const BRIEF_ENTRY_MS = 60_000

interface Announced {
  readonly key: string
  /** Returns undefined once the entry is withdrawn. */
  value(): unknown
  /** The error from membership if the entry did not fit. */
  refusal?: unknown
}

interface Counted extends Announced {
  count: number
  linked: number
}

/** At-most-once subscriptions share one entry for each pattern. Updates are batched per event-loop iteration. */
export class InterestAnnouncer {
  readonly #membership: Membership
  readonly #clock: Clock
  readonly #stopped: AbortSignal
  readonly #patterns = new Map<string, Counted>()
  readonly #changed = new Set<Announced>()
  readonly #timers = new Set<Timer>()
  #serial = 0
  /** Resolves once the changes have been made, with the wait for the live members. */
  #flush: PromiseWithResolvers<() => Promise<void>> | undefined

  constructor(membership: Membership, clock: Clock, stopped: AbortSignal) {
    this.#membership = membership
    this.#clock = clock
    this.#stopped = stopped
    stopped.addEventListener('abort', () => {
      for (const timer of this.#timers) timer.cancel()
    })
  }

  /** Resolves once every live member has the announcement. Rejects with `ERR_LIMIT` if the node announces too much. */
  add(pattern: string, isLinked: boolean, signal: AbortSignal): Promise<void> {
    const value = (): InterestEntry | undefined =>
      entry.count > 0 ? { pattern, count: entry.count, linked: entry.linked > 0 } : undefined
    const entry: Counted = this.#patterns.get(pattern) ?? { key: this.#nextKey(), value, count: 0, linked: 0 }
    this.#patterns.set(pattern, entry)
    entry.count++
    if (isLinked) entry.linked++
    return this.#announce(entry, signal)
  }

  remove(pattern: string, isLinked: boolean): void {
    const entry = this.#patterns.get(pattern)
    if (entry === undefined) return
    if (isLinked) entry.linked--
    if (--entry.count === 0) this.#patterns.delete(pattern)
    void this.#schedule(entry)
  }

  /** Like `add`, for an entry of its own. */
  addEntry(
    content: object,
    signal: AbortSignal,
    key: string = this.#nextKey()
  ): { announced: Promise<void>; withdraw(): void } {
    let value: object | undefined = content
    const entry = { key, value: () => value }
    const withdraw = (): void => {
      value = undefined
      void this.#schedule(entry)
    }
    return { announced: this.#announce(entry, signal), withdraw }
  }

  /** Like `addEntry`, for news that needs no withdrawal. It does nothing after the stop. */
  async addBriefly(content: object): Promise<void> {
    if (this.#stopped.aborted) return
    const { announced, withdraw } = this.addEntry(content, this.#stopped)
    const timer = this.#clock.after(BRIEF_ENTRY_MS, () => {
      this.#timers.delete(timer)
      withdraw()
    })
    this.#timers.add(timer)
    await announced
  }

  #nextKey(): string {
    return SUBSCRIPTION_PREFIX + (this.#serial++).toString(36)
  }

  async #announce(entry: Announced, signal: AbortSignal): Promise<void> {
    const spread = await this.#schedule(entry)
    if (entry.refusal !== undefined) throw entry.refusal
    await abortable(spread(), signal, () => signal.reason)
    this.#stopped.throwIfAborted()
  }

  #schedule(entry: Announced): Promise<() => Promise<void>> {
    this.#changed.add(entry)
    if (this.#flush === undefined) {
      this.#flush = Promise.withResolvers()
      this.#clock.endOfIteration(() => this.#apply())
    }
    return this.#flush.promise
  }

  #apply(): void {
    const membership = this.#membership
    const signal = this.#stopped
    let version = 0
    for (const entry of signal.aborted ? [] : this.#changed) {
      const value = entry.value()
      try {
        version = value === undefined ? membership.delete(entry.key) : membership.set(entry.key, value)
        entry.refusal = undefined
      } catch (error) {
        entry.refusal = error
      }
    }
    this.#changed.clear()
    let spread: Promise<void> | undefined
    this.#flush!.resolve(() => (spread ??= membership.announced(version, { signal })))
    this.#flush = undefined
  }
}
