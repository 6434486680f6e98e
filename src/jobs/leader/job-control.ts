/** Cancels, retries and deletes jobs for clients. */

import { MeshError } from '../../../protocols/errors.ts'
import { UpdateResult } from '../../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import type { BulkReply, Call, CallOf, Position, Scan, WireState } from '../../../protocols/replicated-jobs/messages.ts'
import { handled } from '../../base/deadline.ts'
import { STATE_OF } from '../core/job-table.ts'
import { NONE, Status } from '../core/rows.ts'
import type { StoredJob } from '../replica/job-state.ts'
import { type JobScan, pacer } from './job-scan.ts'
import type { Serving } from './queries.ts'
import { WantedChildren } from './wanted-children.ts'

/** The answer to `cancel` and `retry`. `state` is the job's state afterwards, and for `cancel` that after its undo. */
export interface ControlReply {
  readonly changed: boolean
  readonly state: WireState | undefined
}

/** The jobs that one page of a bulk call changes. */
const PAGE_JOBS = 500

/** Whether a change has taken effect. */
type Effect = boolean | undefined | Promise<boolean | undefined>

export class JobControl {
  readonly #components: Serving

  constructor(components: Serving) {
    this.#components = components
  }

  async one(peer: string, call: CallOf<'cancel' | 'retry'>): Promise<ControlReply> {
    const { state, proposer, queries } = this.#components
    const { op, agent, id } = call
    const { table } = state
    const row = await queries.ownRow(peer, call)
    const { discardSteps = false, finishedAt, budget }: Partial<CallOf<'retry'>> = op === 'retry' ? call : {}
    const mayRetry = (stored: StoredJob): boolean => {
      if (stored.job.id !== id || !this.#hasFailed(row)) return false
      if (finishedAt !== undefined && finishedAt !== table.rows.endsAt[row]) return false
      // The retry deletes the id of an evicted job, and the send with `rerun` then submits it again.
      if (!discardSteps && finishedAt === undefined && this.#awaitsUndo(row))
        throw new MeshError(
          'ERR_CONFLICT',
          `A child of job "${id}" is being undone. Retry the job once that has ended.`
        )
      const problem = finishedAt !== undefined && table.rows.hasOnlyId(row) ? undefined : problemOf(stored)
      if (problem !== undefined) throw problem
      return true
    }
    const effects: Effect[] = []
    if (row === NONE) return { changed: false, state: undefined }
    // The descendants are queued before the job, and must find its new budget.
    if (budget !== undefined && (await this.#read(row, mayRetry, id))) {
      const address = { agent, id, sequence: table.rows.sequence[row]!, attempt: 0, worker: '' }
      proposer.add({ kind: 'budgeted', ...address, ...NO_VALUE, facts: { budget } })
    }
    if (op === 'cancel') await this.#cancelUnfinished(row, id, effects)
    else if (op === 'retry' && call.hasOtherData && (await this.#endedBeforeRedo(row)))
      await this.#discard(row, id, mayRetry, effects)
    else await this.#retry(row, { id, discardSteps }, mayRetry, effects, new WantedChildren(state))
    const changed = (await Promise.all(effects)).includes(true)
    const current = table.find(agent, id)
    const status = (op === 'cancel' && table.undoing.get(current)) || table.rows.status[current]!
    return { changed, state: current === NONE ? undefined : STATE_OF[status] }
  }

  /** Serves one page. It waits for commits and workers only after the scan, so that other scans need not. */
  async many(peer: string, call: Scan & Call, isWanted: () => boolean): Promise<BulkReply> {
    const { state, queries } = this.#components
    const scan = queries.select(peer, call)
    const children = new WantedChildren(state)
    const effects: Effect[] = []
    /** The jobs of this page whose change covers their descendants. */
    const roots = new Set<number>()
    const visit = async (row: number): Promise<boolean> => {
      const mayRetry = (job: StoredJob): boolean => scan.matchesRow(row) && !problemOf(job) && !this.#awaitsUndo(row)
      if (call.action === 'cancel' && !call.dryRun) await this.#cancelFamily(row, scan, roots, effects)
      else if (call.action === 'purge' && (await this.#isNeeded(row, call.parent ? undefined : scan))) return false
      else if (call.action !== 'retry')
        await this.#read(row, (job) => scan.matchesRow(row) && effects.push(this.#remove(row, job, call)))
      else if (await this.#isAbandoned(row, roots)) return false
      else if (call.parent === undefined && !(await this.#isWanted(row, children, scan))) return false
      else if ((await this.#retry(row, call, mayRetry, effects, children, scan)) && call.discardSteps) roots.add(row)
      return effects.length >= PAGE_JOBS
    }
    const before = await queries.scan(isWanted, () => scan.run(visit))
    return { count: (await Promise.all(effects)).filter(Boolean).length, before, index: call.index! }
  }

  /** Cancels the job, or else the topmost unfinished jobs below it. Each cancellation covers its own descendants. */
  async #cancelUnfinished(row: number, id: string, effects: Effect[]): Promise<void> {
    const { sending, state } = this.#components
    const { rows, family } = state.table
    const pace = pacer(sending.clock)
    const positions = [[row, rows.sequence[row]] as const]
    for (const [at, sequence] of positions) {
      await pace()
      const visit = (stored: StoredJob): void => {
        if (rows.sequence[at] !== sequence || (at === row && stored.job.id !== id)) return
        if (!state.table.isDecided(at)) effects.push(this.#abort(at, stored))
        else for (const child of family.childrenOf(at)) positions.push([child, rows.sequence[child]])
      }
      await this.#read(at, visit, at === row ? id : undefined)
    }
  }

  /** Whether the job's parent was undone and retried after the job had ended. Its data may come from an undone step. */
  async #endedBeforeRedo(row: number): Promise<boolean> {
    const { rows, family } = this.#components.state.table
    const parent = family.parentOf(row)
    const redoneAt = parent === NONE ? undefined : await this.#read(parent, ({ update }) => update?.setbacks?.redoneAt)
    return redoneAt !== undefined && rows.endsAt[row]! <= redoneAt
  }

  /** Deletes a failed child and cancels its descendants. The parent's worker then submits it again, with new data. */
  async #discard(row: number, id: string, mayRetry: (stored: StoredJob) => boolean, effects: Effect[]): Promise<void> {
    if (!(await this.#read(row, mayRetry, id))) return
    await this.#cancelUnfinished(row, id, effects)
    await this.#read(row, (job) => mayRetry(job) && effects.push(this.#remove(row, job, {})), id)
  }

  /** Cancels the topmost matching ancestor instead, which could otherwise catch the job's error and pay for more. */
  async #cancelFamily(row: number, scan: JobScan, roots: Set<number>, effects: Effect[]): Promise<void> {
    const { sending, state } = this.#components
    const { family } = state.table
    let root = row
    for (let at = row; at !== NONE; at = family.parentOf(at)) {
      if (roots.has(at)) return
      if (at !== row && (await matches(scan, at))) root = at
    }
    const pace = pacer(sending.clock)
    let count = 1
    for (const child of family.descendantsOf(root)) {
      await pace()
      if (await matches(scan, child)) count++
    }
    await this.#read(root, (job) => {
      if (!scan.matchesRow(root)) return
      roots.add(root)
      for (const effect = this.#abort(root, job); count > 0; count--) effects.push(effect)
    })
  }

  /**
   * A purge keeps the children of an unfinished job. With `scan`, it also keeps the results that a retry of a remaining
   * parent would pay for again. A filter that names the parent means them too.
   */
  async #isNeeded(row: number, scan: JobScan | undefined): Promise<boolean> {
    const { table } = this.#components.state
    const parent = table.family.parentOf(row)
    if (parent === NONE || !table.isFinished(parent)) return parent !== NONE
    if (scan === undefined || !this.#hasFailed(parent) || this.#hasFailed(row)) return false
    return !(await matches(scan, parent)) || this.#isNeeded(parent, scan)
  }

  /** Purges a job, or counts it in a dry run. */
  #remove(row: number, stored: StoredJob, { dryRun }: Partial<Scan>): Effect {
    const { state, proposer } = this.#components
    const { table } = state
    if (dryRun) return true
    const address = { agent: table.flowOf(row).agent, id: stored.job.id, sequence: table.rows.sequence[row]! }
    const update = { ...NO_VALUE, ...address, attempt: 0, worker: '' }
    return this.#effectOf(proposer.add({ ...update, kind: 'purged' }))
  }

  /** Like `#cancel`, but first asks the worker of a running exactly-once job whether it has committed. */
  #abort(row: number, stored: StoredJob): Effect {
    const { state, dispatcher } = this.#components
    const send = dispatcher.get(row)
    if (send?.bound === undefined) return this.#cancel(row, stored)
    const cancel = (job: StoredJob): Effect =>
      state.table.rows.sequence[row] === send.sequence && this.#cancel(row, job)
    return handled(dispatcher.abortClaimed(row).then((isAborted) => isAborted || this.#read(row, cancel, send.id)))
  }

  #cancel(row: number, stored: StoredJob): Effect {
    const { state, dispatcher } = this.#components
    if (state.table.isDecided(row)) return false
    return this.#effectOf(dispatcher.cancel(dispatcher.get(row) ?? dispatcher.create(row, stored)))
  }

  /**
   * Queues the job after the descendants that it wants, or it would meet their old errors. Adds its effect to
   * `effects`, and those for the descendants that `scan` matches.
   */
  async #retry(
    row: number,
    { id, discardSteps, dryRun, index = Number.POSITIVE_INFINITY }: Partial<Scan> & { id?: string },
    mayRetry: (stored: StoredJob) => boolean,
    effects: Effect[],
    children: WantedChildren,
    scan?: JobScan
  ): Promise<unknown> {
    const { sending, state } = this.#components
    const { rows, family } = state.table
    const sequence = rows.sequence[row]
    const positions = dryRun
      ? []
      : discardSteps
        ? family.descendantsOf(row).map((child): Position => [child, rows.sequence[child]!])
        : await this.#wantedBelow(row, children)
    if (positions.length > 0 && !(await this.#read(row, mayRetry, id))) return false
    const pace = pacer(sending.clock)
    for (const [child, known] of positions) {
      await pace()
      const isCounted = !discardSteps && (await scan?.match(child))
      if (rows.sequence[child] !== known || (discardSteps && state.table.isFinished(child))) continue
      await this.#read(child, (job) => {
        if (discardSteps) return void this.#cancel(child, job)
        if (!this.#hasFailed(child) || rows.updatePage[child]! > index) return
        const effect = (rows.hasOnlyId(child) || !problemOf(job)) && this.#requeue(child, job)
        if (isCounted) effects.push(effect)
      })
    }
    const retry = (job: StoredJob): unknown =>
      rows.sequence[row] === sequence && mayRetry(job) && effects.push(dryRun || this.#requeue(row, job, discardSteps))
    return this.#read(row, retry, id)
  }

  /** Deepest first. Nothing awaits the children of a job that has succeeded, and an unfinished job sees to its own. */
  async #wantedBelow(row: number, children: WantedChildren): Promise<Position[]> {
    const { rows, family } = this.#components.state.table
    const levels: Position[][] = [[[row, rows.sequence[row]!]]]
    for (const level of levels) {
      const wanted: Position[] = []
      for (const [parent] of level) {
        const failed = [...family.childrenOf(parent)].filter((child) => this.#hasFailed(child))
        for (const position of failed.map((child): Position => [child, rows.sequence[child]!]))
          if (await children.isWanted(position[0], parent)) wanted.push(position)
      }
      if (wanted.length > 0) levels.push(wanted)
    }
    return levels.slice(1).reverse().flat()
  }

  /** Whether a bulk retry may run the job. A cancelled parent wants no child, unless the same call retries it. */
  async #isWanted(row: number, children: WantedChildren, scan: JobScan): Promise<boolean> {
    const { rows, family } = this.#components.state.table
    const parent = family.parentOf(row)
    if (parent === NONE) return true
    if (rows.status[parent] === Status.cancelled && !(await matches(scan, parent))) return false
    if (!(await children.isWanted(row, parent))) return false
    return !this.#hasFailed(parent) || this.#isWanted(parent, children, scan)
  }

  /** Whether an ancestor has discarded its steps. It makes new children, so retrying the old ones would pay twice. */
  async #isAbandoned(row: number, restarted: ReadonlySet<number>): Promise<boolean> {
    const { table } = this.#components.state
    let root = row
    while (table.family.parentOf(root) !== NONE) if (restarted.has((root = table.family.parentOf(root)))) return true
    const parent = await this.#read(root, ({ job }) => job.parent)
    return parent !== undefined && table.rows.sequence[table.find(parent.agent, parent.id)] === parent.sequence
  }

  /**
   * A worker without a data folder has lost any commit with its process, so the job need not wait for it. One with a
   * folder may only be restarting, unless the job has failed while it waited for that worker.
   */
  #requeue(row: number, stored: StoredJob, discardSteps = false): Effect {
    const { sending, proposer, dispatcher } = this.#components
    const send = dispatcher.create(row, stored)
    const isGone = sending.router.group(send.template.name)?.targets.has(send.worker) !== true
    const isLost =
      send.bound === 'ephemeral' || send.error?.code === 'ERR_WORKER_LOST' || send.error?.code === 'ERR_TTL'
    if (isLost && isGone && !send.coordinated) send.bound = undefined
    if (send.undo !== undefined) send.redoneAt = Math.ceil(sending.clock.now())
    send.restart(undefined)
    if (discardSteps) dispatcher.record(send, 'cleared')
    const { at, delay, ttl = proposer.limits.ttl } = stored.job
    const dueAt = at > 0 ? Math.ceil(at) : stored.submittedAt + delay
    const isEarly = at + delay > 0 && dueAt > sending.clock.now()
    return this.#effectOf(dispatcher.recordTransition(send, { kind: 'requeued', ttl }, isEarly ? { dueAt } : undefined))
  }

  /** A retry would meet the outcome of a descendant that has not ended yet, and so cannot be retried with it. */
  #awaitsUndo(row: number): boolean {
    const { undoing, family } = this.#components.state.table
    return undoing.size > 0 && family.descendantsOf(row).some((child) => undoing.has(child))
  }

  #hasFailed(row: number): boolean {
    return this.#components.state.table.rows.status[row]! >= Status.failed
  }

  #read<T>(row: number, use: (job: StoredJob) => T, id?: string): Promise<Awaited<T> | undefined> {
    const { state, checkLeading } = this.#components
    return state.readPartly(row, id, (stored) => {
      checkLeading()
      return use(stored) as Awaited<T>
    })
  }

  #effectOf(index: number): Effect {
    return handled(this.#components.proposer.committed.then(({ results }) => results[index] !== UpdateResult.ignored))
  }
}

async function matches(scan: JobScan, row: number): Promise<boolean> {
  return scan.matchesRow(row) && (await scan.match(row)) !== undefined
}

/** Why the job cannot run again. */
function problemOf({ unreadable }: StoredJob): Error | undefined {
  return unreadable?.submission ?? (unreadable?.lost ? undefined : unreadable?.update)
}
