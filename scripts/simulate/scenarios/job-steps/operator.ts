/** Submits the jobs, and pauses, cancels and retries them, one call at a time. */

import type { Agent, JobRecord, Jobs } from '../../../../src/index.ts'
import type { SeededRandom } from '../../seeded-random.ts'
import type { Ledger } from './ledger.ts'
import { AGENT, type JobPlan, optionsOf, TYPES } from './plan.ts'

/** A call outlasts every fault, so its outcome is known. */
const PATIENT = { timeout: 100_000 }

export interface OperatorEnvironment {
  readonly ledger: Ledger
  readonly chance: SeededRandom
  note(text: string): void
  sleep(ms: number): Promise<void>
}

export class Operator {
  readonly #front: Agent
  readonly #jobs: Jobs
  readonly #environment: OperatorEnvironment
  readonly #submitted: Promise<unknown>[] = []
  /** The ids of the jobs that were cancelled since the last retry. */
  readonly #cancelled = new Set<string>()

  constructor(front: Agent, jobs: Jobs, environment: OperatorEnvironment) {
    this.#front = front
    this.#jobs = jobs
    this.#environment = environment
  }

  submit(plan: JobPlan): void {
    const options = { ...optionsOf(plan), ...PATIENT, id: plan.path, durable: 'replicated' } as const
    this.#submitted.push(this.#front.send(AGENT, plan, options))
  }

  /** Makes one random call. */
  async act(): Promise<void> {
    const { ledger, chance, note, sleep } = this.#environment
    const action = chance.pick(['pause', 'pause', 'cancel', 'cancel', 'retry', 'retryAll'])
    await sleep(chance.below(chance.pick([200, 1_000])))
    const records = await this.#inspect()
    const started = records.filter(({ id }) => ledger.jobs.has(id))
    const target = chance.pick(started.filter(action === 'cancel' ? isUnfinished : needsRetry))
    note(`${action} ${target?.id}`)
    if (action === 'pause') {
      const options = { ...PATIENT, type: chance.pick([undefined, ...TYPES]) }
      await this.#jobs.pause(AGENT, options)
      note(`paused ${options.type}`)
      ledger.pause = options
      await sleep(chance.between(200, 2_000))
      ledger.pause = undefined
      await this.#jobs.resume(AGENT, options)
    } else if (action === 'cancel' && target !== undefined) {
      if (await this.#jobs.cancel(AGENT, target.id, PATIENT)) this.#cancelled.add(target.id)
      ledger.cancelled(ledger.jobs.get(target.id)!.plan.path)
      await this.#inspect()
    } else if (target !== undefined) {
      this.#cancelled.clear()
      if (action === 'retry') await this.#jobs.retry(AGENT, target.id, PATIENT)
      else await this.#jobs.retryAll({ ...PATIENT, agent: AGENT, state: target.state })
    }
  }

  /** Retries the jobs that have failed or were cancelled, and resolves with whether all have succeeded. */
  async finish(): Promise<boolean> {
    const { ledger, note } = this.#environment
    await Promise.all(this.#submitted)
    const records = await this.#inspect()
    note(`unfinished: ${records.filter(isUnfinished).map(({ id, state }) => `${id} ${state}`)}`)
    const roots = records.filter(({ parent }) => parent === undefined)
    for (const { id } of roots.filter(needsRetry)) {
      this.#cancelled.clear()
      note(`retry ${id}`)
      await this.#jobs.retry(AGENT, id, PATIENT)
    }
    if (roots.length < this.#submitted.length || !roots.every(({ state }) => state === 'succeeded')) return false
    for (const { id, state } of records)
      ledger.must(state === 'succeeded' && ledger.jobs.has(id), 'a child is submitted once', { id, state })
    return true
  }

  async #inspect(): Promise<JobRecord[]> {
    const { ledger } = this.#environment
    const records = await Array.fromAsync(this.#jobs.list({ ...PATIENT, agent: AGENT }))
    const doomed = new Set(this.#cancelled)
    for (const record of records.toReversed()) {
      const { id, state, parent } = record
      if (parent !== undefined && doomed.has(parent.id)) doomed.add(id)
      ledger.must(!doomed.has(id) || !isUnfinished(record), 'a cancelled job has no unfinished descendant', { id })
      if (state === 'failed') ledger.checkFailure(record)
    }
    return records
  }
}

function needsRetry({ state }: JobRecord): boolean {
  return state === 'failed' || state === 'cancelled'
}

function isUnfinished({ finishedAt }: JobRecord): boolean {
  return finishedAt === undefined
}
