/** Announces local subscriptions through the membership view. */

import type { Clock } from '../../base/ports.ts'
import type { Membership } from '../../membership/types.ts'
import type { InterestEntry } from '../core/interest.ts'
import { numberOf, SUBSCRIPTION_PREFIX } from './interest-view.ts'

interface Interest {
  pattern: string
  delivery: InterestEntry['delivery']
  linked: boolean
}

interface Announced {
  key: string
  constraints: Interest
  count: number
  linked: number
  /** The error from membership if the entry did not fit. */
  refusal: unknown
}

/** Keeps one entry for each pattern and delivery guarantee, and batches updates per event-loop iteration. */
export class InterestAnnouncer {
  readonly #membership: Membership
  readonly #clock: Clock
  readonly #stopped: AbortSignal
  readonly #announced = new Map<string, Announced>()
  readonly #changed = new Set<string>()
  #serial = 0
  #flush: PromiseWithResolvers<number> | undefined

  constructor(membership: Membership, clock: Clock, stopped: AbortSignal) {
    this.#membership = membership
    this.#clock = clock
    this.#stopped = stopped
  }

  /** Resolves once every live member has the announcement. Rejects with `ERR_LIMIT` if the node announces too much. */
  async add(constraints: Interest, signal: AbortSignal): Promise<void> {
    const name = nameOf(constraints)
    let announced = this.#announced.get(name)
    if (announced === undefined) {
      announced = {
        key: SUBSCRIPTION_PREFIX + (this.#serial++).toString(36),
        constraints,
        count: 0,
        linked: 0,
        refusal: undefined
      }
      this.#announced.set(name, announced)
    }
    announced.count++
    if (constraints.linked) announced.linked++
    this.#changed.add(name)
    const version = await this.#schedule()
    if (announced.refusal !== undefined) throw announced.refusal
    await this.#membership.announced(version, { signal: AbortSignal.any([signal, this.#stopped]) })
    signal.throwIfAborted()
    this.#stopped.throwIfAborted()
  }

  /** The announcement number of an added pattern. */
  number(constraints: Interest): number {
    return numberOf(this.#announced.get(nameOf(constraints))!.key)
  }

  remove(constraints: Interest): void {
    const name = nameOf(constraints)
    const announced = this.#announced.get(name)
    if (announced === undefined) return
    announced.count--
    if (constraints.linked) announced.linked--
    this.#changed.add(name)
    void this.#schedule()
  }

  #schedule(): Promise<number> {
    if (this.#flush === undefined) {
      this.#flush = Promise.withResolvers()
      this.#clock.endOfIteration(() => this.#announce())
    }
    return this.#flush.promise
  }

  #announce(): void {
    let version = 0
    for (const name of this.#changed) {
      const announced = this.#announced.get(name)!
      const { key, constraints, count, linked } = announced
      if (count === 0) {
        this.#announced.delete(name)
        if (!this.#stopped.aborted) version = this.#membership.delete(key)
        continue
      }
      const { pattern, delivery } = constraints
      const entry: InterestEntry = { pattern, delivery, count, linked: linked > 0 }
      if (this.#stopped.aborted) continue
      try {
        version = this.#membership.set(key, entry)
        announced.refusal = undefined
      } catch (error) {
        announced.refusal = error
      }
    }
    this.#changed.clear()
    const flush = this.#flush!
    this.#flush = undefined
    flush.resolve(version)
  }
}

function nameOf({ pattern, delivery }: Interest): string {
  return `${delivery} ${pattern}`
}
