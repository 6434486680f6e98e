/** The runtime state of pipeline items and stages. */

import type { Charges } from '../../delivery/core/failure-policy.ts'
import type { StageCounters, StagePlan, StageStatus } from './types.ts'

/** `pausing` is the delay before a retry. `finished` has a result, and `dropped` has none. */
export type ItemState = 'waiting' | 'running' | 'pausing' | 'finished' | 'dropped'

export interface Item {
  readonly sequence: number
  readonly line: StageChain
  /** The node that submitted it. Undefined for the coordinator. */
  readonly submitter: string | undefined
  /** The value that entered the pipeline. */
  readonly original: unknown
  /** The current stage's input, or the final result. */
  value: unknown
  /** Index into `line.stages`. */
  stage: number
  state: ItemState
  /** Attempts made at this stage. */
  attempts: number
  /** What its attempts at this stage have cost. Undefined until one fails. */
  charges: Charges | undefined
}

/** Items start a stage in entry order, whatever the concurrency of earlier stages. */
export interface Stage {
  readonly plan: StagePlan
  readonly counters: StageCounters
  /** The sequence number of the next item to start. Earlier items have started or were dropped. */
  next: number
  /** At most `plan.concurrency`. A pause before a retry keeps the slot, or a later item would overtake. */
  running: number
  queued: number
  /** Calls in flight: `running` without the items that pause. */
  calls: number
  /** Pausing items whose retry delay has passed, oldest first. They wait here only for an isolated call. */
  readonly due: Set<Item>
  /** True while a suspected poison item has the stage to itself. */
  isolated: boolean
}

/** The stages of one configuration. */
export interface StageChain {
  readonly stages: Stage[]
  /** Items that are neither finished nor dropped. */
  unfinished: number
}

export function createStageChain(
  plans: readonly StagePlan[],
  first: number,
  before: StageChain | undefined
): StageChain {
  const stages = plans.map((plan): Stage => {
    const same = before?.stages.find((stage) => stage.plan.name === plan.name)
    return {
      plan,
      counters: same?.counters ?? { in: 0, out: 0, failed: 0, retried: 0, skipped: 0, deadLettered: 0 },
      next: first,
      running: 0,
      queued: 0,
      calls: 0,
      due: new Set(),
      isolated: false
    }
  })
  return { stages, unfinished: 0 }
}

export function statusOf(stage: Stage): StageStatus {
  const { plan, counters, queued, running } = stage
  return { name: plan.name, agent: plan.agent, ...counters, queued, running }
}
