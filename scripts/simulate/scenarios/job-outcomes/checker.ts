/**
 * Checks that the outcome of a job agrees with what its runs did:
 *
 * - A job has succeeded only if a run returned. An exactly-once job may instead have committed once, and then has the
 *   error `ERR_UNFINISHED` and the result of that commit.
 * - No job of an outage's backlog fails, and the backlog is done soon after the outage.
 * - Any other job fails only by its own fault, and a job that keeps blocking its workers is given up.
 */

import type { SimulationRun } from '../../simulation-run.ts'
import { isReplicated, type Job, MAX_CRASHES, MAX_RETRIES, type Run, runsThat } from './model.ts'

/** Each block that a job shares with others costs it a third, and the attempt in flight is not charged yet. */
const MAX_BLOCKED_RUNS = 3 * MAX_CRASHES + 1

export class Checker {
  readonly #sim: SimulationRun
  readonly #plan: string

  /** `plan` describes the seed in the report of a violation. */
  constructor(sim: SimulationRun, plan: string) {
    this.#sim = sim
    this.#plan = plan
  }

  /** Call it at short intervals for each job. */
  checkRuns(job: Job): void {
    const blocked = job.runs.filter(({ wasBlocked }) => wasBlocked)
    this.must(blocked.length <= MAX_BLOCKED_RUNS, 'a job that blocks its workers is given up', job)
  }

  /** Call it when the outcome becomes known, so that a run that returns later cannot justify it. */
  checkOutcome(job: Job): void {
    if (job.outcome !== 'succeeded') {
      this.must(!job.isBacklog, 'no backlog fails in a short outage', job)
      this.must(isOwnFault(job), 'a job fails only by its own fault', job)
      return
    }
    const returned = runsThat(job, 'returned')
    const { error, history, result } = job.record ?? {}
    const isMarked = error?.code === 'ERR_UNFINISHED' && history?.at(-1)?.outcome === 'unfinished'
    const isTrue = isMarked ? job.path === 'exactly-once' : returned.length > 0 && error === undefined
    this.must(isTrue, 'a job succeeds only if its handler returned, or committed and is marked', job)
    if (!isReplicated(job) || isMarked) return
    const isReturned = returned.some(({ name }) => result === `returned ${name}`)
    this.must(isReturned, 'a result is what a handler returned', job)
  }

  /** `stored` has the names of the runs whose commit is in the agent's state at the end. */
  checkCommits(job: Job, stored: ReadonlySet<string>): void {
    const commits = job.runs.filter(({ name }) => stored.has(name))
    const isKept = job.runs.every((run) => run.commit !== 'resolved' || commits.includes(run))
    this.must(isKept, 'a commit that has resolved is stored', job)
    if (job.path !== 'exactly-once') return
    this.must(commits.length <= 1, 'an exactly-once job commits at most once', job)
    const { error, result } = job.record!
    if (error?.code !== 'ERR_UNFINISHED') return
    this.must(commits.length === 1, 'a job that is marked as unfinished has committed', job)
    const committed = job.commitsResult ? `committed ${commits[0]!.name}` : undefined
    this.must(result === committed, 'an unfinished job has the result of its commit', job)
  }

  must(holds: boolean, invariant: string, job: Job): void {
    if (holds) return
    const { runs, record, steps, ...traits } = job
    this.#sim.must(false, invariant, {
      plan: this.#plan,
      job: JSON.stringify(traits),
      steps: steps.map((step) => JSON.stringify(step)),
      runs: runs.map(describeRun),
      result: record?.result,
      error: record?.error?.message,
      history: record?.history?.map(({ attempt, outcome, error }) => `${attempt} ${outcome} ${error?.message ?? ''}`)
    })
  }
}

function isOwnFault(job: Job): boolean {
  if (job.path === 'exactly-once' && job.runs.some(({ commit }) => commit === 'resolved')) return false
  if (job.outcome !== 'ERR_POISON') return runsThat(job, 'threw').length > MAX_RETRIES
  return job.runs.filter(({ state, wasBlocked }) => state === 'killed' || wasBlocked).length >= MAX_CRASHES
}

function describeRun({ name, node, startedAt, endedAt, state, commit, wasBlocked }: Run): string {
  const times = `from ${Math.round(startedAt)} to ${Math.round(endedAt)}`
  return `${name} on node-${node} ${times}: ${state}, commit ${commit}${wasBlocked ? ', blocked' : ''}`
}
