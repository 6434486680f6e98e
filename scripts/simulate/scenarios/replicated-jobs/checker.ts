/**
 * Checks a history of replicated jobs. The simulation and the torture test share it.
 *
 * - No accepted job is lost, no data, result or progress changes, and every job finishes once the faults end.
 * - No exactly-once commit repeats, and a job that succeeds without a return has the error `ERR_UNFINISHED`.
 * - Progress has no gaps, jobs with one key run in order, and no delayed job starts early.
 * - A change of leader does not repeat a running job whose worker stays reachable, and costs it no attempt.
 */

import { Violation } from '../../violation.ts'
import type { HistoryEntry, JobEvent } from './history.ts'
import type { JobPlan } from './plan.ts'

type Entry<Kind extends JobEvent['kind']> = HistoryEntry & { readonly kind: Kind; readonly index: number }

/** Clocks round to whole ms. */
const CLOCK_TOLERANCE_MS = 2

/** Throws a `Violation`. The history must end with a read of each job, made after the job should have finished. */
export function checkHistory(history: readonly HistoryEntry[]): void {
  const numbered = history.map((entry, index) => ({ ...entry, index }))
  const jobs = Array.from(Map.groupBy(numbered, ({ id }) => id).values(), (entries) => new JobHistory(entries))
  for (const check of [checkStored, checkResult, checkCommits, checkProgress, checkRuns, checkEnd]) jobs.forEach(check)
  for (const [key, keyed] of Map.groupBy(jobs, ({ plan }) => plan?.key)) if (key !== undefined) checkKeyOrder(keyed)
}

/** The entries of one job, with their positions in the whole history. */
class JobHistory {
  /** Undefined for a job that was read but never submitted. */
  readonly plan: JobPlan | undefined
  readonly entries: readonly Entry<JobEvent['kind']>[]

  constructor(entries: readonly Entry<JobEvent['kind']>[]) {
    this.entries = entries
    this.plan = this.first('submitting')?.plan
  }

  all<Kind extends JobEvent['kind']>(...kinds: Kind[]): Entry<Kind>[] {
    return this.entries.filter((entry): entry is Entry<Kind> => kinds.includes(entry.kind as Kind))
  }

  first<Kind extends JobEvent['kind']>(kind: Kind): Entry<Kind> | undefined {
    return this.all(kind)[0]
  }

  /** The outcomes of reads, each with the position at which its call began. */
  get reads(): (Entry<'read' | 'watched'> & { readonly began: number })[] {
    const began = new Map(this.all('reading').map(({ call, index }) => [call, index]))
    return this.all('read', 'watched').map((read) => ({ ...read, began: began.get(read.call)! }))
  }

  /** The read that began last. */
  get final(): Entry<'read' | 'watched'> | undefined {
    return this.reads.sort((a, b) => a.began - b.began).at(-1)
  }

  must(holds: boolean, invariant: string, other?: JobHistory): void {
    if (holds) return
    const lines = [...this.entries, ...(other?.entries ?? [])]
      .filter(({ kind }) => kind !== 'reading')
      .sort((a, b) => a.index - b.index)
      .map(({ at, host, id, kind, index, ...rest }) => `${at.toFixed(0)} ${host} ${id} ${kind} ${JSON.stringify(rest)}`)
    throw new Violation(invariant, { history: lines })
  }
}

function checkStored(job: JobHistory): void {
  const known = [...job.all('accepted', 'started'), ...job.reads.filter(({ state }) => state !== 'unknown')]
  const knownFrom = Math.min(...known.map(({ index }) => index))
  const isLost = job.reads.some(({ state, began }) => state === 'unknown' && began > knownFrom)
  const stored = job.all('accepted').filter(({ status }) => status === 'stored')
  job.must(!isLost, 'an accepted job is never lost')
  job.must(stored.length <= 1, 'a repeated id is a duplicate')
  job.must(
    job.all('started', 'read', 'watched').every(({ intact }) => intact),
    'data and results keep their bytes'
  )
  job.must(job.first('error') === undefined, 'calls fail only if the leader is absent or overloaded')
}

function checkResult(job: JobHistory): void {
  const first = job.reads.find(({ state }) => state === 'succeeded')
  if (first === undefined) return
  const later = job.reads.filter(({ state, began }) => state === 'succeeded' || began > first.index)
  job.must(
    later.every(({ state, run }) => state === 'succeeded' && run === first.run),
    'a stored result never changes'
  )
  const returned = job.all('returned').some(({ run }) => run === first.run)
  // A worker that dies after its commit cannot tell what the handler would have returned.
  const isCommitOnly = job.plan?.kind === 'commit' && first.run === undefined && first.code === 'ERR_UNFINISHED'
  job.must(returned || isCommitOnly, 'a result is what a handler returned')
}

function checkCommits(job: JobHistory): void {
  if (job.plan?.kind !== 'commit') return
  // A crash can keep a commit from being recorded, and a worker without a disk loses its counters.
  let commits = 0
  let lostWorkers = 0
  for (const entries of Map.groupBy(job.all('committed', 'counted'), ({ host }) => host).values()) {
    const counted = entries.find((entry) => entry.kind === 'counted')?.count ?? 0
    if (counted === 0) lostWorkers++
    commits += Math.max(counted, entries.filter(({ kind }) => kind === 'committed').length)
  }
  // If the worker has lost its commit with its process, `retry()` asks for another.
  job.must(commits <= 1 + Math.min(lostWorkers, job.all('retrying').length), 'no exactly-once commit repeats')
  job.must(job.final?.state !== 'succeeded' || commits > 0, 'an exactly-once job that succeeded has committed')
}

function checkProgress(job: JobHistory): void {
  const stored: Entry<'progress'>[] = []
  for (const updates of Map.groupBy(job.all('progress', 'watched'), ({ call }) => call).values()) {
    for (const [i, update] of updates.entries()) {
      const isProgress = update.kind === 'progress'
      job.must(update.sequence === (isProgress ? i + 1 : i), 'progress has no gap or repeat across resumes')
      if (!isProgress) continue
      const { run, step } = (stored[i] ??= update)
      job.must(run === update.run && step === update.step, 'stored progress never changes')
    }
  }
  for (const updates of Map.groupBy(stored, ({ run }) => run).values()) {
    job.must(
      updates.every(({ step, sequence }, i) => step === i + 1 && sequence === updates[0]!.sequence + i),
      'the progress of a run is stored once and in order'
    )
  }
  for (const { state, run, sequence } of job.all('watched')) {
    if (state !== 'succeeded' || job.plan?.steps === 0) continue
    const last = stored[sequence - 1]
    job.must(last?.run === run && last?.step === job.plan?.steps, 'a result follows all the progress of its run')
  }
}

function checkRuns(job: JobHistory): void {
  const runs = job.all('started')
  if (runs.length === 0) return
  const dueAt = job.first('submitting')!.at + (job.plan?.delay ?? 0) - CLOCK_TOLERANCE_MS
  job.must(runs[0]!.at >= dueAt || job.first('retrying') !== undefined, 'a delayed job does not start early')
  if (job.plan?.kind !== 'steady') return
  job.must(runs.length === 1, 'a change of leader does not repeat a running job')
  // A leader that gives up a run sends the job to the same worker first, which joins it to that run. So only the
  // record shows the mistake.
  job.must(
    job.reads.every(({ attempts = 0 }) => attempts <= runs[0]!.attempt),
    'a change of leader costs a running job no attempt'
  )
}

function checkEnd(job: JobHistory): void {
  if (job.plan === undefined) return
  const { state, code } = job.final ?? {}
  if (job.first('cancelled') !== undefined && job.first('retrying') === undefined) {
    job.must(state === 'cancelled', 'a cancelled job stays cancelled')
  }
  const endings = {
    unknown: true,
    succeeded: true,
    cancelled: job.first('cancelling') !== undefined,
    failed:
      (code === 'ERR_TERMINATED' && job.plan.kind === 'rejected') ||
      (code === 'ERR_WORKER_LOST' && job.plan.kind === 'commit') ||
      code === 'ERR_POISON'
  }
  job.must(state !== undefined && state in endings, 'every job finishes after the faults')
  job.must(endings[state as keyof typeof endings], 'a job fails or is cancelled only for a reason')
}

/** A superseded run may start at any time, so this compares the run whose result counts with the next job's first. */
function checkKeyOrder(jobs: readonly JobHistory[]): void {
  for (const earlier of jobs) {
    const accepted = earlier.first('accepted')
    if (accepted === undefined || earlier.final?.state !== 'succeeded' || earlier.first('retrying')) continue
    const { run } = earlier.final
    const ended = earlier.first('committed') ?? earlier.all('returned').find((entry) => entry.run === run)
    for (const later of jobs) {
      const started = later.first('started')
      if (ended === undefined || started === undefined || later.first('submitting')!.index < accepted.index) continue
      earlier.must(ended.index < started.index, 'jobs with one key run in order', later)
    }
  }
}
