/**
 * Compares the provider's ledger with the budgets and the records.
 *
 * A call has an *error* if the provider charges more than the call counts. When the last call of a family begins, a call
 * in flight counts its estimate, and any other what it has reported. A call that never reports keeps its estimate. The
 * ledger exceeds the budget by no more than the errors at that moment. An estimate of `durable()` does not bind the last
 * call, so that call's error is its whole price.
 */

import type { JobRecord } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { RECOVERY_MS, RETRANSMISSION_MS } from '../job-limits/checker.ts'
import type { Fault } from '../job-limits/history.ts'
import type { Family } from './plan.ts'
import type { Entry } from './provider.ts'

/** From a grant to its call, and from the end of a call to the commit of its report. */
const TRANSIT_MS = 100
/** A report that follows a timeout waits for this interval. */
const LATE_MS = 250
/** What `durable()` assumes for a prompt of this scenario. */
const PROMPT_TOKENS = 6

/** `period` is from the family's submission to its end. */
export function checkFamily(
  sim: SimulationRun,
  family: Family,
  record: JobRecord,
  calls: readonly Entry[],
  faults: readonly Fault[],
  period: readonly [number, number]
): void {
  const { id, budget, hasUses } = family
  const charged = sum(calls.map((call) => call.charged))
  const shown = record.totalUsage?.['tokens'] ?? 0
  const facts = { id, budget, charged, shown, state: record.state, code: record.error?.code }
  const overlapping = (from: number, to: number): Fault[] =>
    faults.filter((fault) => fault.from <= to && from <= fault.to + RECOVERY_MS + RETRANSMISSION_MS)
  const reportedBy = ({ endedAt, behaviour }: Entry): number =>
    endedAt + TRANSIT_MS + (behaviour === 'late' ? LATE_MS : 0)
  const isDisturbed = (call: Entry): boolean => overlapping(call.at - TRANSIT_MS, reportedBy(call)).length > 0

  const assumedFor = ({ plan: { style, estimate } }: Entry): number =>
    style === 'estimated' ? estimate : style === 'reported' ? 0 : Math.min(estimate, budget / 4)
  /** What the call counts in the end, apart from the prompt of `durable()`. */
  const figureOf = (call: Entry): number => {
    if (call.behaviour !== 'broken') return call.charged
    return call.plan.style === 'stream' ? call.charged / 2 : assumedFor(call)
  }

  const lastAt = calls.findLast((call) => call.charged > 0)?.at ?? 0
  const grantedAt = Math.min(lastAt, ...overlapping(lastAt - TRANSIT_MS, lastAt).map(({ from }) => from)) - TRANSIT_MS
  const errorOf = (call: Entry): number => {
    const { style, estimate } = call.plan
    const isSettled = !isDisturbed(call) && reportedBy(call) < grantedAt
    const isReserved = style !== 'reported' && !isDisturbed(call) && call.at < grantedAt
    const least = style === 'estimated' || isReserved ? Math.min(estimate, figureOf(call)) : 0
    return Math.max(0, call.charged - (isSettled ? figureOf(call) : least))
  }
  const errors = sum(calls.map(errorOf))
  sim.must(charged <= budget + errors, 'the ledger exceeds a budget only by the errors of estimates', {
    ...facts,
    errors
  })

  const figures = sum(calls.map(figureOf))
  if (overlapping(period[0], Math.max(period[1], ...calls.map(reportedBy))).length > 0) {
    const least = sum(
      calls.map((call) => (isDisturbed(call) ? Math.min(assumedFor(call), figureOf(call)) : figureOf(call)))
    )
    sim.must(shown >= least, 'a call that a fault has cut short counts at least its estimate', { ...facts, least })
    return
  }
  const prompts = PROMPT_TOKENS * calls.filter((call) => isModelCall(call) && call.behaviour === 'broken').length
  const isExact = shown >= figures && shown <= figures + prompts
  sim.must(isExact, 'a call counts its report, or else its estimate unless it was refused', { ...facts, figures })
  // Nobody but the provider knows what an answer that was lost whole has cost.
  const isGuessed = calls.some(({ plan, behaviour }) => plan.style === 'generate' && behaviour === 'broken')
  const isJustified = hasUses || record.error?.code !== 'ERR_BUDGET_EXCEEDED' || (isGuessed ? shown : charged) >= budget
  sim.must(isJustified, 'only the estimates of the user fail a job whose real use fits', facts)
}

function isModelCall({ plan: { style } }: Entry): boolean {
  return style === 'generate' || style === 'stream'
}

export function sum(amounts: readonly number[]): number {
  return amounts.reduce((total, amount) => total + amount, 0)
}
