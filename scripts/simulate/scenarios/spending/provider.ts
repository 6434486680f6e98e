/** A model provider with its own ledger. It charges a call when the request arrives, whatever becomes of the answer. */

import type { SeededRandom } from '../../seeded-random.ts'
import type { CallPlan } from './plan.ts'

/** A `late` answer comes after the step's timeout. A `broken` one ends in a reset, after half of its output. */
export type Behaviour = 'answered' | 'refused' | 'broken' | 'late'

/** One request. Times are virtual ms. */
export interface Entry {
  readonly root: string
  readonly tenant: string
  readonly plan: CallPlan
  readonly behaviour: Behaviour
  readonly charged: number
  readonly at: number
  /** When the caller had the answer or the error. Infinity if its process died first. */
  endedAt: number
}

const REFUSALS: readonly (() => Error)[] = [
  () => Object.assign(new Error('Overloaded.'), { status: 503 }),
  () => Object.assign(new Error('Slow down.'), { status: 429, headers: { 'retry-after-ms': '200' } }),
  () => new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } })
]

export class Provider {
  readonly ledger: Entry[] = []
  /** Whether every request of this tenant is refused. */
  isDown: (tenant: string) => boolean = () => false
  /** The share of the other requests that fail. */
  failureRate: number
  readonly #chance: SeededRandom

  constructor(chance: SeededRandom) {
    this.#chance = chance
    this.failureRate = chance.pick([0.1, 0.3])
  }

  request(root: string, tenant: string, plan: CallPlan, at: number): Entry {
    const fails = this.#chance.happens(this.failureRate)
    const failure = this.#chance.pick<Behaviour>(['refused', 'broken', 'late'])
    const behaviour = this.isDown(tenant) ? 'refused' : fails ? failure : 'answered'
    const charged = behaviour === 'refused' ? 0 : plan.price
    const entry = { root, tenant, plan, behaviour, charged, at, endedAt: Number.POSITIVE_INFINITY }
    this.ledger.push(entry)
    return entry
  }

  refusal(): Error {
    return this.#chance.pick(REFUSALS)()
  }
}
