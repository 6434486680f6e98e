/** The jobs of one seed. The data of a job is the program that its handler interprets. */

import type { SeededRandom } from '../../seeded-random.ts'

export const AGENT = 'worker'
export const TENANTS = ['acme', 'bolt', 'crux'] as const

/** A plain step with `uses`, one that only reports, or a call of `durable()` without options. */
export type Style = 'estimated' | 'reported' | 'generate' | 'stream'

export interface CallPlan {
  readonly style: Style
  /** The tokens that the provider charges. */
  readonly price: number
  /** `uses`, or `maxOutputTokens`. */
  readonly estimate: number
  readonly ms: number
}

/** The members of a round run in parallel. */
export type Round = { readonly calls: readonly CallPlan[] } | { readonly children: readonly (readonly Round[])[] }

export interface Family {
  readonly id: string
  readonly tenant: string
  readonly budget: number
  readonly rounds: readonly Round[]
  /** Whether the user estimates any of its calls. */
  readonly hasUses: boolean
  readonly cancelAfter: number | undefined
}

const STYLES: readonly (readonly Style[])[] = [
  ['estimated'],
  ['estimated'],
  ['reported'],
  ['generate', 'stream'],
  ['estimated', 'reported', 'generate', 'stream']
]

/** `ms` is the time of each call, by default up to 300 ms. */
export function planFamily(chance: SeededRandom, id: string, ms?: number): Family {
  const styles = chance.pick(STYLES)
  const factors = chance.pick([[1], [0.5, 1, 2]])
  let total = 0
  const call = (): CallPlan => {
    const price = 100 * (1 + chance.below(5))
    total += price
    return {
      style: chance.pick(styles),
      price,
      estimate: price * chance.pick(factors),
      ms: ms ?? chance.between(5, 300)
    }
  }
  const calls = (): Round => ({ calls: Array.from({ length: chance.pick([1, 1, 2, 5]) }, call) })
  const round = (): Round => (chance.happens(0.25) ? { children: [[calls()], [calls(), calls()]] } : calls())
  const rounds = ms === undefined ? Array.from({ length: 2 + chance.below(2) }, round) : [calls()]
  return {
    id,
    tenant: chance.pick(TENANTS),
    budget: Math.round(total * chance.pick([0.3, 0.6, 1, 3])),
    rounds,
    hasUses: styles.includes('estimated'),
    cancelAfter: chance.happens(0.25) ? chance.between(0, 900) : undefined
  }
}
