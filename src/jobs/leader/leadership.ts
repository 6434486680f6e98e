/** One period in which this node leads the jobs group. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Call } from '../../../protocols/replicated-jobs/messages.ts'
import type { Timer } from '../../base/ports.ts'
import { type Flow, STATE_OF, type TableObserver } from '../core/job-table.ts'
import { Scheduler } from '../core/scheduler.ts'
import { liftHolds, listLimits, setLimit } from '../limits/limit-calls.ts'
import { describeLimits, listedLimits } from '../limits/limit-use.ts'
import { Quotas } from '../limits/quotas.ts'
import type { JobState, StoredJob } from '../replica/job-state.ts'
import { ScheduleCalls } from '../schedules/schedule-calls.ts'
import { Ticker } from '../schedules/ticker.ts'
import type { JobLimit } from '../types.ts'
import { Feeder } from './feeder.ts'
import { Intake } from './intake.ts'
import { JobControl } from './job-control.ts'
import { JobDispatcher } from './job-dispatcher.ts'
import { notify, readInbox } from './notification-calls.ts'
import { ParkedJobs } from './parked-jobs.ts'
import { listPauses, setPause } from './pause-calls.ts'
import type { JobProposer } from './proposer.ts'
import { Queries, type Serving } from './queries.ts'
import { ReportHandler } from './report-handler.ts'
import { loadSteps } from './step-reader.ts'
import { takeOver } from './takeover.ts'
import type { Term } from './term.ts'
import { WorkerRoster } from './worker-roster.ts'

/** The calls that an overloaded leader refuses. */
const ADDING_CALLS: ReadonlySet<Call['op']> = new Set([
  'submit',
  'report',
  'acquire',
  'schedule',
  'run',
  'notify',
  'wake'
])
const TICK_MS = 100
/** How often the table is searched for expired jobs, and how many are failed at a time. */
const EXPIRY_MS = 500
const MAX_EXPIRED = 16_384
/** How often it is searched for unfinished jobs in lost pages, after a search that found none. */
const LOST_SCAN_MS = 5_000
/** Finished jobs are evicted with other commands. An idle leader does it at most this often. */
const EVICTION_MS = 1_000

export class Leadership implements TableObserver {
  readonly queries: Queries
  readonly #term: Serving
  readonly #state: JobState
  readonly #proposer: JobProposer
  readonly #dispatcher: JobDispatcher
  readonly #feeder: Feeder
  readonly #intake: Intake
  readonly #control: JobControl
  readonly #reports: ReportHandler
  readonly #ticker: Ticker
  readonly #schedules: ScheduleCalls
  #timer: Timer | undefined
  #sweeping = false
  /** Monotonic ms. */
  #expireAt = 0
  #failLostAt = 0
  #evictAt = 0
  #stopped = false

  constructor(term: Term) {
    const { state, proposer, access } = term
    const roster = new WorkerRoster(term, () => this.#feeder.review())
    const scheduler = new Scheduler({
      table: state.table,
      hasRules: () => access.hasRules,
      awaits: (agent) => roster.awaits(agent),
      unblocked: (queue) => this.#feeder.wake(queue),
      placed: (row) => this.#dispatcher.gate.proceed(row)
    })
    const onParked = (row: number, peer: string, instance: string): void => parked.onParked(row, peer, instance)
    const dispatcher = (this.#dispatcher = new JobDispatcher({ ...term, roster, scheduler, onParked }))
    const dispatching = { ...term, roster, scheduler, dispatcher }
    const parked = new ParkedJobs(dispatching)
    const quotas = new Quotas({ ...dispatching, parked })
    this.#state = state
    this.#proposer = proposer
    this.#feeder = new Feeder(dispatching)
    this.#intake = new Intake(dispatching)
    this.#reports = new ReportHandler(dispatching)
    this.queries = new Queries({ ...dispatching, quotas })
    this.#term = { ...dispatching, quotas, parked, feeder: this.#feeder, queries: this.queries }
    this.#control = new JobControl(this.#term)
    const ticker = (this.#ticker = new Ticker(dispatching))
    this.#schedules = new ScheduleCalls({ ...dispatching, intake: this.#intake, ticker })
    ticker.review()
    state.table.observer = this
    void parked.start()
    this.#tick()
  }

  async serve(peer: string, call: Call, body: Uint8Array, isWanted: () => boolean): Promise<unknown> {
    const { queries, replica, leadershipIndex, confirm } = this.#term
    if (ADDING_CALLS.has(call.op) && this.#proposer.full)
      throw new MeshError('ERR_OVERLOADED', 'The leader of the replicated jobs has too many uncommitted changes.')
    if (queries.holdsCalls || (call.op !== 'submit' && call.op !== 'report')) this.#proposer.hurry()
    switch (call.op) {
      case 'submit':
        return this.#intake.submit(peer, body)
      case 'report':
        if (call.epoch === leadershipIndex) return this.#reports.handle(peer, call, body)
        // The worker will follow this leadership, so it must be the current one.
        await confirm()
        return { epoch: leadershipIndex, serial: call.serial }
      case 'steps':
        return loadSteps(this.#term, peer, call)
      case 'inbox':
        return readInbox(this.#term, peer, call)
      case 'acquire':
        return this.#term.quotas.acquire(peer, call)
      case 'notify':
        return notify(this.#term, peer, call, body)
      case 'wake':
        return this.#term.parked.onWake(peer, call)
      case 'takeover':
        return takeOver(this.#term, peer, call)
      case 'get':
        return queries.get(peer, call, isWanted)
      case 'poll':
        return queries.poll(peer, call, isWanted)
      case 'wait':
        return queries.wait(peer, call.group, body)
      case 'follow':
        return queries.follow(peer, call, body)
      case 'list':
        return queries.scan(isWanted, () => queries.list(peer, { ...call, action: 'list' }))
      case 'scan':
        if (call.action === 'failures') return queries.scan(isWanted, () => queries.failures(peer, call))
        if (call.index === undefined) await confirm()
        return this.#control.many(peer, { ...call, index: call.index ?? replica.applied }, isWanted)
      case 'counts':
        return queries.scan(isWanted, () => queries.counts(queries.rights(peer, call)))
      case 'cancel':
      case 'retry':
        await confirm()
        return this.#control.one(peer, call)
      case 'schedule':
        return this.#schedules.declare(peer, call, body)
      case 'unschedule':
        return this.#schedules.delete(peer, call)
      case 'schedules':
        return queries.scan(isWanted, () => this.#schedules.list(peer, call))
      case 'run':
        return this.#schedules.run(peer, call)
      case 'pause':
        return setPause(this.#term, peer, call)
      case 'pauses':
        return queries.scan(isWanted, () => listPauses(this.#term, peer, call))
      case 'limit':
        return setLimit(this.#term, peer, call)
      case 'lift':
        return liftHolds(this.#term, peer, call)
      case 'limits':
        return queries.scan(isWanted, () => listLimits(this.#term, peer, call))
      default:
        throw new MeshError('ERR_UNSUPPORTED', `The leader has no operation "${call.op}".`)
    }
  }

  limits(): JobLimit[] {
    return describeLimits(this.#term, listedLimits(this.#state.table.limits, this.#term.clock.now()))
  }

  #tick(): void {
    const { clock, limits } = this.#term.sending
    const now = clock.monotonic()
    this.#term.roster.tick(now, () => [...this.#dispatcher.holders(), ...this.#term.parked.workers()])
    this.#dispatcher.expireLeases(now, limits.deliveryTimeout, (worker) => this.#reports.holdsUp(worker, now))
    this.#term.parked.tick(clock.now())
    this.#feeder.review()
    this.#term.quotas.queue.review(clock.now())
    if (now >= this.#expireAt) void this.#expire()
    this.#sweep(now)
    const untilDue = this.#sweeping ? TICK_MS : this.#state.table.due.next - clock.now()
    this.#timer = clock.after(Math.max(1, Math.min(TICK_MS, untilDue)), () => this.#tick())
  }

  /** Replicas never read their clocks, so a command must tell them that a job is due or has been kept long enough. */
  #sweep(now: number): void {
    const { table } = this.#state
    const time = this.#term.clock.now()
    const mayEvict = now >= this.#evictAt && table.nextSweep(this.#proposer.limits) <= time
    if (this.#sweeping || !(mayEvict || table.due.next <= time)) return
    this.#sweeping = true
    this.#evictAt = now + EVICTION_MS
    this.#proposer.tick().then(
      () => {
        this.#sweeping = false
        if (!this.#stopped) this.#sweep(this.#term.clock.monotonic())
      },
      () => {}
    )
  }

  /** A job that a worker holds may finish. The worker does not start it after its deadline. */
  async #expire(): Promise<void> {
    const { clock } = this.#term.sending
    const { table } = this.#state
    const dispatcher = this.#dispatcher
    const time = clock.now()
    const isExempt = (row: number): boolean => {
      const send = dispatcher.get(row)
      if (send === undefined) return this.#mayBeHeld(row)
      return send.gone || send.holder !== undefined || send.resumeBy > time
    }
    const rows = table.expired(time, MAX_EXPIRED, isExempt)
    this.#expireAt = Number.POSITIVE_INFINITY
    for (const row of rows) {
      const fail = (stored: StoredJob): void => {
        if (this.#stopped || table.isFinished(row) || table.rows.endsAt[row]! > time || isExempt(row)) return
        const send = dispatcher.get(row) ?? dispatcher.create(row, stored)
        const last = send.error === undefined ? '' : ` Last error: ${send.error.message}`
        dispatcher.fail(send, new MeshError('ERR_TTL', `The ttl of the job expired before it was done.${last}`))
      }
      await this.#state.read(row, fail).catch(() => {})
    }
    if (rows.length > 0) await this.#proposer.committed.catch(() => {})
    if (this.#state.pages.lost.size > 0 && clock.monotonic() >= this.#failLostAt) await this.#failLost()
    this.#expireAt = clock.monotonic() + EXPIRY_MS
  }

  /** A job that a worker holds, or whose data is still in memory, may finish. */
  async #failLost(): Promise<void> {
    const { table, pages } = this.#state
    const dispatcher = this.#dispatcher
    const rows = table.unfinishedIn(pages.lost).take(MAX_EXPIRED).toArray()
    for (const row of rows) {
      await this.#state.readPartly(row, undefined, (stored) => {
        const [lost, send] = [stored.unreadable?.lost, dispatcher.get(row)]
        if (this.#stopped || lost === undefined || table.isFinished(row)) return
        if (send === undefined ? this.#mayBeHeld(row) : send.gone || send.hasData || send.holder !== undefined) return
        const remedy = stored.unreadable!.submission ? 'Send the job again with a new id.' : 'You can retry the job.'
        const error = new MeshError('ERR_STORAGE', `${lost.message} The job may have started. ${remedy}`)
        dispatcher.fail(send ?? dispatcher.create(row, stored), error)
      })
    }
    if (rows.length > 0) await this.#proposer.committed.catch(() => {})
    this.#failLostAt = this.#term.clock.monotonic() + (rows.length > 0 ? 0 : LOST_SCAN_MS)
  }

  /** Whether a worker that has not reported to this leader may have the job. */
  #mayBeHeld(row: number): boolean {
    const { table } = this.#state
    return table.isQueued(row) && this.#term.roster.awaits(table.flowOf(row).agent)
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    this.#state.table.observer = undefined
    this.#ticker.stop()
    this.#term.parked.stop()
    this.#feeder.stop()
    this.#dispatcher.stop()
    this.queries.wake()
  }

  // ---- TableObserver -----------------------------------------------------------------------------------------------

  /** Room is kept for a job that is woken for a quota, so it goes first. */
  queued(flow: Flow, row: number, resumes: boolean): void {
    this.#feeder.queued(flow, row, resumes, this.#term.quotas.queue.has(row))
  }

  skipped(id: string, row: number): void {
    this.#intake.skipped(id, row)
  }

  leaving(flow: Flow, row: number): void {
    this.#dispatcher.left(row)
    this.#feeder.leaving(flow, row)
  }

  changed(row: number): void {
    const { table } = this.#state
    const count = table.inboxes.size > 0 && table.isFinished(row) && table.inboxes.get(row)?.unread.size
    this.queries.changed(row)
    this.#feeder.changed(row)
    this.#term.quotas.changed(row)
    this.#term.parked.changed(row)
    if (!count) return
    const { agent } = table.flowOf(row)
    const state = STATE_OF[table.rows.status[row]!]!
    void this.#state.readPartly(row, undefined, ({ job: { id } }) =>
      this.#term.emit({ kind: 'job-notifications-unread', agent, id, count, state })
    )
  }
}
