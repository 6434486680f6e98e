/** The jobs of the workload. The data of a job is the program that its handler interprets. */

import type { ChildOptions } from '../../../../src/index.ts'
import type { SeededRandom } from '../../seeded-random.ts'

export const AGENT = 'worker'
/** The types of the `receive` handler and of the `handle` handler. */
export const TYPES = ['received', 'handled'] as const

/** `path` identifies a step or job in the whole run. `name` is what the handler calls it, and often repeats. */
export interface JobPlan {
  readonly path: string
  readonly type: (typeof TYPES)[number]
  readonly maxRetries: number
  readonly actions: readonly Action[]
}

/** A paid call that takes `ms`. With `first`, its first call ends the attempt. */
export interface PaidStep {
  readonly kind: 'paid'
  readonly path: string
  readonly name: string
  readonly ms: number
  readonly first: 'throws' | 'postpones' | undefined
}

export type Action =
  | PaidStep
  | { readonly kind: 'outer'; readonly path: string; readonly name: string; readonly actions: readonly Action[] }
  | { readonly kind: 'child'; readonly path: string; readonly name: string; readonly job: JobPlan }
  | { readonly kind: 'parallel'; readonly branches: readonly (readonly Action[])[] }

const MAX_DEPTH = 3

export function planJob(chance: SeededRandom, path: string, depth = 0): JobPlan {
  const actions = planActions(chance, path, depth)
  return { path, type: chance.pick(TYPES), maxRetries: chance.pick([0, 1, 5, 5]), actions }
}

function planActions(chance: SeededRandom, outer: string, depth: number): Action[] {
  return Array.from({ length: depth === 0 ? 3 + chance.below(3) : 1 + chance.below(2) }, (_, i): Action => {
    const [path, name] = [`${outer}.${i}`, chance.pick(['call', 'call', 'tool'])]
    const isPaid = depth === MAX_DEPTH || chance.happens(0.6)
    const kind = isPaid ? 'paid' : chance.pick(['outer', 'child', 'child', 'parallel'] as const)
    if (kind === 'outer') return { kind, path, name, actions: planActions(chance, path, depth + 1) }
    if (kind === 'child') return { kind, path, name, job: planJob(chance, `${path}.job`, depth + 1) }
    if (kind === 'parallel')
      return { kind, branches: ['a', 'b'].map((branch) => planActions(chance, `${path}.${branch}`, depth + 1)) }
    const first = chance.happens(0.15) ? chance.pick(['throws', 'postpones'] as const) : undefined
    return { kind, path, name, ms: chance.below(chance.pick([1, 100, 800])), first }
  })
}

/** `maxRetryDelay` also limits how long a failing pool of new workers holds back a job's last retry. */
export function optionsOf({ type, maxRetries }: JobPlan): ChildOptions {
  return { type, maxRetries, retryDelay: 50, maxRetryDelay: 400 }
}
