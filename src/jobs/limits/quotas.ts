/** The leader's queues of the steps that wait for their `uses`. */

import { MAX_RESOURCES, UpdateResult } from '../../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import type { AcquireReply, Estimate, Guess, Selector } from '../../../protocols/replicated-jobs/limits.ts'
import type { CallOf } from '../../../protocols/replicated-jobs/messages.ts'
import { QuotaQueue } from '../core/quota-queue.ts'
import { amountOf, assumedFor, reservedBy } from '../core/spending/amounts.ts'
import type { Grant } from '../core/usage-table.ts'
import type { Dispatching } from '../leader/job-dispatcher.ts'
import type { ParkedJobs } from '../leader/parked-jobs.ts'
import { checkAttempt } from '../leader/step-reader.ts'
import { describeJob } from '../records.ts'
import { describeSelector } from './declaration.ts'

/** How often a step asks whether the steps in flight have left room in its budget. */
const BUDGET_POLL_MS = 500
/** The most of a budget that a guess counts for a lost call. One such call must not fail a job, but a series must. */
const MAX_ASSUMED_SHARE = 1 / 4

type QuotasComponents = Dispatching & { readonly parked: ParkedJobs }

/**
 * Serves the steps that ask for a quota. It decides only their order. The replicated table deducts each estimate, so a
 * change of leader cannot exceed a rate or a budget.
 */
export class Quotas {
  readonly queue: QuotaQueue
  readonly #components: QuotasComponents

  constructor(components: QuotasComponents) {
    const { state, scheduler, dispatcher, sending } = (this.#components = components)
    this.queue = new QuotaQueue({
      table: state.table,
      ownerOf: (row) => scheduler.ownerOf(row),
      mayRun: (row) =>
        dispatcher.get(row)?.holder !== undefined ||
        (!state.table.isPaused(row) && sending.router.has(state.table.flowOf(row).agent)),
      invited: (row, key) => this.#tell(row, key)
    })
    for (const row of state.table.parked.keys()) this.changed(row)
  }

  async acquire(peer: string, call: CallOf<'acquire'>): Promise<AcquireReply> {
    const { clock, state, proposer, dispatcher } = this.#components
    const { agent, id, attempt, key, nonce } = call
    const { table } = state
    const row = checkAttempt(this.#components, peer, call)
    const now = Math.floor(clock.now())
    const spend = async (asked: Estimate): Promise<number | undefined> => {
      const address = { agent, id, sequence: table.rows.sequence[row]!, attempt, worker: peer }
      const index = proposer.add({ kind: 'spent', ...address, ...NO_VALUE, facts: { estimate: asked } })
      return (await proposer.committed).results[index]
    }
    if (table.usage.hasEarlier(row, attempt))
      return spend({ key, nonce, uses: [] }).then(() => this.acquire(peer, call))
    const known = table.usage.estimates.get(row)?.get(key)
    // The step of an HTTP worker goes on while its job moves to another gateway.
    if (known !== undefined && (known.nonce === nonce || dispatcher.get(row)?.portable)) return granted(known)
    const estimate = this.#estimateOf(row, call)
    const refusal = this.#refusal(row, estimate)
    if (refusal !== undefined) {
      this.queue.delete(row, key)
      return refusal.mayPass ? { status: 'wait', stays: true, pollMs: BUDGET_POLL_MS } : this.#explain(refusal)
    }
    if (reservedBy(estimate).length === 0) {
      this.queue.delete(row, key)
      return { status: 'granted', at: now, uses: [] }
    }
    if (!this.queue.ask(row, estimate, now)) return { status: 'wait', stays: this.queue.isOverdue(row, key) }
    const result = await spend(estimate)
    if (result === UpdateResult.full && this.#refusal(row, estimate) === undefined) {
      this.queue.putBack(row, key)
      return { status: 'wait', stays: this.queue.isOverdue(row, key) }
    }
    this.queue.delete(row, key)
    if (result !== UpdateResult.applied) return this.acquire(peer, call)
    return granted(table.usage.estimates.get(row)?.get(key) ?? { ...estimate, at: now })
  }

  /** Adds guesses for the limited resources that such a step has reported before. */
  #estimateOf(row: number, { key, nonce, uses, isNested, guesses = [], provider, stem }: CallOf<'acquire'>): Estimate {
    const { state } = this.#components
    const own = { key, nonce, uses, ...(isNested && { isNested }) }
    const { usage, spending } = state.table
    const bounded = ([resource, reserved, assumed]: Guess): Guess => [
      resource,
      reserved,
      Math.min(assumed, MAX_ASSUMED_SHARE * usage.budgetFor(row, resource))
    ]
    const learned = spending.limitedReports(row, stem).map(([resource, amount]): Guess => [resource, amount, 0])
    const all = [...guesses.map(bounded), ...learned]
    const resources = [...uses, ...all].map(([resource]) => resource)
    if (resources.length === 0) return own
    const added = all
      .filter(([resource], i) => resources.indexOf(resource) === uses.length + i)
      .slice(0, MAX_RESOURCES - uses.length)
    return { ...own, ...(added.length > 0 && { guesses: added }), ...(provider !== undefined && { provider }) }
  }

  #refusal(row: number, estimate: Estimate): Refusal | undefined {
    const { table } = this.#components.state
    for (const [resource, amount] of estimate.uses) {
      for (const { rate } of table.limits.boundsOf(table.subjectOf(row), resource)) {
        if (rate === undefined || amount <= rate.settings!.rate!) continue
        const summary = `It uses ${amount} of "${resource}", but the limit for ${describeSelector(rate)} has a rate of ${rate.settings!.rate}.`
        return {
          code: 'ERR_CONFIG',
          row,
          why: () => `${summary} Lower the estimate or raise the limit, then retry the job.`
        }
      }
    }
    const excess = table.spending.excessOf(row, estimate)
    if (excess === undefined) return undefined
    const { resource, budget, used, inFlight, mayPass } = excess
    const needs = amountOf(estimate.uses, resource)
    const use = `${used} used${inFlight > 0 ? `, ${inFlight} in running steps` : ''}${needs > 0 ? `, and ${needs} more needed` : ''}`
    const why = (job: string): string =>
      `${job} has a budget of ${budget} for "${resource}", with ${use}. Retry that job with a larger budget.`
    return { code: 'ERR_BUDGET_EXCEEDED', row: excess.row, why, mayPass }
  }

  async #explain({ code, row, why }: Refusal): Promise<AcquireReply> {
    const { state } = this.#components
    const { agent } = state.table.flowOf(row)
    const id = await state.readPartly(row, undefined, ({ job }) => job.id)
    return { status: 'refused', code, why: why(describeJob({ agent, id: id ?? '' })) }
  }

  /** The limit, or the held resource, for which a step of the job waits. */
  limitOf(row: number): Selector | undefined {
    return this.queue.limitOf(row, this.#components.clock.now())
  }

  /** Follows the table. A job may park just after its invitation, or with a request that only an earlier leader had. */
  changed(row: number): void {
    const { table } = this.#components.state
    if (table.awaitsQuota(row)) {
      if (!this.queue.mayStayParked(row)) queueMicrotask(() => this.#tell(row, ''))
    } else if (this.queue.has(row) && !table.isQueued(row)) this.queue.delete(row)
  }

  #tell(row: number, key: string): void {
    const { state, dispatcher, parked } = this.#components
    if (state.table.awaitsQuota(row)) parked.wake(row)
    else if (key !== '') dispatcher.gate.proceed(row, key)
  }
}

function granted(grant: Omit<Grant, 'attempt'>): AcquireReply {
  return { status: 'granted', at: grant.at, uses: assumedFor(grant) }
}

interface Refusal {
  readonly code: Extract<AcquireReply, { status: 'refused' }>['code']
  /** The job that the message names. */
  readonly row: number
  readonly mayPass?: boolean
  why(job: string): string
}
