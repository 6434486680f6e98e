/** The limits and the jobs of one seed. The data of a job is the program that its handler interprets. */

import type { Jobs, LimitSelector } from '../../../../src/index.ts'
import type { SeededRandom } from '../../seeded-random.ts'

export const AGENT = 'worker'
/** The job rate applies only to `rated`, which has a `handle` handler. `plain` has a `receive` handler. */
export type JobType = 'plain' | 'rated'
/** The first has a concurrency limit of its own. */
export const TENANTS = ['acme', 'bolt', 'crux'] as const

export type Tenant = string | undefined

export interface Limit {
  readonly selector: LimitSelector
  readonly options: Parameters<Jobs['limit']>[1]
}

export interface JobPlan {
  /** Unique in the run. It is the id of a job that has no parent. */
  readonly path: string
  readonly type: JobType
  /** A child inherits it, and has it here for the checker. */
  readonly tenant: Tenant
  /** In `cents`. */
  readonly budget?: number
  readonly actions: readonly Action[]
}

/** The provider's quota is in `tokens`, and budgets are in `cents`. */
export interface PaidStep {
  readonly kind: 'paid'
  readonly ms: number
  readonly resource: 'tokens' | 'cents'
  readonly estimate: number
  readonly used: number
}

/** `work` is plain code. Only the first time that a job gets there, `throw` throws and `long` takes all its `ms`. */
export type Action =
  | PaidStep
  | { readonly kind: 'work' | 'step' | 'long' | 'sleep'; readonly ms: number }
  | { readonly kind: 'throw' }
  | { readonly kind: 'children'; readonly jobs: readonly JobPlan[] }

export function planLimits(chance: SeededRandom): Limit[] {
  const agent = AGENT
  const rated = { agent, type: 'rated', ...chance.pick([{}, {}, { tenant: '*' }]) }
  const tokens = { resource: 'tokens', ...chance.pick([{}, { agent }, { tenant: '*' }]) }
  return [
    { selector: { agent }, options: { concurrency: chance.pick([2, 3, 4]) } },
    { selector: { agent, tenant: '*' }, options: { concurrency: 2 } },
    { selector: { agent, tenant: TENANTS[0] }, options: { concurrency: chance.pick([1, 1, 3]) } },
    { selector: rated, options: chance.pick([perMs(2, 500), perMs(4, 2_000)]) },
    { selector: tokens, options: chance.pick([perMs(100, 500), perMs(200, 2_000)]) }
  ]
}

function perMs(rate: number, per: number): Limit['options'] {
  return { rate, per }
}

/** The jobs that are sent before a fault. Two kinds per batch, so that each kind exceeds its limit. */
export function planBatch(chance: SeededRandom, batch: string): JobPlan[] {
  const timed = (kind: 'work' | 'step' | 'sleep', most: number): Action => ({ kind, ms: chance.between(20, most) })
  const paid = (resource: PaidStep['resource'], shares: number[]): PaidStep => {
    const estimate = chance.pick([20, 40, 60])
    return { kind: 'paid', ms: chance.between(20, 200), resource, estimate, used: estimate * chance.pick(shares) }
  }
  const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i))
  const tenants = chance.shuffled([...TENANTS, undefined]).slice(0, 2)
  let count = 0
  const job = (actions: Action[], more?: Partial<JobPlan>): JobPlan => {
    return { path: `${batch}-${count++}`, type: 'plain', tenant: chance.pick(tenants), actions, ...more }
  }
  const family = (): JobPlan => {
    const tenant = chance.pick(tenants)
    const spend = (): PaidStep => paid('cents', [0.5, 1])
    const jobs = times(2, () => job(times(1 + chance.below(2), spend), { tenant }))
    const parent = job([spend(), { kind: 'children', jobs }, spend()], { tenant })
    return { ...parent, budget: estimateOf(parent) * chance.pick([0.5, 0.75, 1]) }
  }
  const kinds = [
    () =>
      times(6, () =>
        job([...(chance.happens(0.15) ? [{ kind: 'throw' } as const] : []), timed('work', 80)], { type: 'rated' })
      ),
    () => times(6, () => job([paid('tokens', [0.25, 1, 1, 1.5])])),
    () => times(2, family),
    // A sleep of more than a second parks its job.
    () => times(4, () => job([timed('work', 150), timed('sleep', chance.pick([300, 1_800])), timed('work', 150)]))
  ]
  const steps = times(2, () => job([timed('step', 1_000), timed('step', 300), timed('work', 200)]))
  const [first, second] = chance.shuffled(kinds)
  return chance.shuffled([...steps, ...first!(), ...second!()])
}

/** The sum of the estimates of a job and its descendants. */
export function estimateOf({ actions }: JobPlan): number {
  const amounts = actions.flatMap((action) =>
    action.kind === 'children' ? action.jobs.map(estimateOf) : action.kind === 'paid' ? action.estimate : 0
  )
  return amounts.reduce((sum, amount) => sum + amount, 0)
}

/**
 * Two jobs whose first step takes `ms`, so that a cut-off worker is still busy with it. They have both places of their
 * tenant, and a sleeper waits to get one of those back.
 */
export function planLongJobs(name: string, ms: number): JobPlan[] {
  const next = { kind: 'step', ms: 150 } as const
  const long: Action[] = [{ kind: 'long', ms }, next, next]
  const sleeper: Action[] = [
    { kind: 'sleep', ms: 100 },
    { kind: 'long', ms: 1_000 }
  ]
  return [sleeper, long, long].map((actions, i) => ({ path: `${name}-${i}`, type: 'plain', tenant: 'slow', actions }))
}

export function plainJob(path: string, tenant: Tenant, ms: number): JobPlan {
  return { path, type: 'plain', tenant, actions: [{ kind: 'work', ms }] }
}
