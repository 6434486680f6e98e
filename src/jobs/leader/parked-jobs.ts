/** Follows the jobs that have left their workers to wait, until they end. */

import { MeshError } from '../../../protocols/errors.ts'
import { jobOperationOf } from '../../../protocols/jobs/operations.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import type { CallOf, StateUpdate, WakeReply } from '../../../protocols/replicated-jobs/messages.ts'
import { DeadlineHeap, type Due } from '../../base/core/collections/deadline-heap.ts'
import { ANY_INSTANCE } from '../../routing/core/target-group.ts'
import { aliasOf } from '../core/id-index.ts'
import { hasNews } from '../core/open-waits.ts'
import { type Parker, type Presence, RecentParks } from '../core/recent-parks.ts'
import { NONE, Status } from '../core/rows.ts'
import type { Dispatching } from './job-dispatcher.ts'
import { pacer } from './job-scan.ts'
import { jobContinues } from './step-reader.ts'

/** The jobs that a lost worker has parked within this time are woken. */
const RECENT_MS = 60_000
/** The jobs that one tick wakes, and the pages that are read at a time. */
const MAX_WOKEN = 512
const READ_AHEAD = 16

type Deadline = Due & { readonly row: number }

/**
 * The table knows only when a parked job is due. Its worker and its waits are in its latest update, which this class
 * reads when the job becomes due or ends. A job that merely waits costs no work.
 */
export class ParkedJobs {
  readonly #components: Dispatching
  readonly #recent: RecentParks
  /** The undecided jobs that have parked, or may have under an earlier leader. */
  readonly #followed = new Set<number>()
  /** Those whose latest update is still to be read. */
  readonly #changed = new Set<number>()
  /** The deadlines of the queued jobs that wait for a retry. */
  readonly #deadlines = new DeadlineHeap<Deadline>()
  readonly #deadlineOf = new Map<number, Deadline>()
  #isReading = false
  #isRestored = false
  #stopped = false

  constructor(components: Dispatching) {
    this.#components = components
    // A dead worker stays in its pool for a while.
    this.#recent = new RecentParks(RECENT_MS + 2 * components.sending.limits.failureTimeout)
  }

  /** Takes over from the previous leader. */
  async start(): Promise<void> {
    const { table } = this.#components.state
    for (const row of table.parked.keys()) this.#followed.add(row)
    for (const { queue } of table.flows.values()) {
      for (const row of queue.rowsIn(table.rows)) {
        if (table.rows.updatePage[row] === 0) continue
        this.#followed.add(row)
        this.changed(row)
      }
    }
    const wakeable = table.parked.keys().filter((row) => table.mayBeWoken(row))
    for (const rows of Map.groupBy(wakeable, (row) => table.flowOf(row)).values()) await this.#restore(rows)
    this.#isRestored = true
  }

  /**
   * The log does not say when a worker was last alive, so this starts from the flow's latest parking. A worker that has
   * left the roster has had its jobs woken.
   */
  async #restore(rows: number[]): Promise<void> {
    const { clock, state, roster } = this.#components
    const { table } = state
    const pace = pacer(clock)
    let latest: number | undefined
    for (const row of rows.sort((a, b) => table.rows.updatePage[b]! - table.rows.updatePage[a]!)) {
      const isPast = await this.#read(row, ({ worker: peer, setbacks }, time) => {
        const [flow, instance] = [table.flowOf(row), setbacks?.parked?.instance]
        if (!table.parked.has(row)) return false
        if (time < (latest ??= time) - this.#recent.periodMs) return true
        if (instance !== undefined && roster.reports(flow.agent, peer))
          this.#recent.add(row, { flow, peer, instance }, time)
        return false
      })
      if (isPast || this.#stopped) return
      await pace()
    }
  }

  /** The workers that must stay on the roster, so that the next leader would wake their jobs. */
  *workers(): Iterable<[agent: string, peer: string]> {
    for (const { flow, peer } of this.#recent.workers()) yield [flow.agent, peer]
    if (this.#isRestored) return
    for (const [agent, peers] of this.#components.state.table.workers) for (const peer of peers) yield [agent, peer]
  }

  onParked(row: number, peer: string, instance: string): void {
    const { clock, state } = this.#components
    if (state.table.parked.has(row))
      this.#recent.add(row, { flow: state.table.flowOf(row), peer, instance }, clock.now())
  }

  /** The job has another status, or a new notification. */
  changed(row: number): void {
    const { state, dispatcher } = this.#components
    const { table } = state
    if (table.parked.size > 0 && table.parked.has(row)) this.#followed.add(row)
    else if (this.#followed.size > 0 && this.#followed.has(row)) this.#recent.delete(row)
    else return
    this.#setDeadline(row, undefined)
    if (table.isDecided(row)) this.#followed.delete(row)
    const isReady = table.rows.status[row] === Status.ready
    if (!isReady || table.isDecided(row)) dispatcher.keepers.wakers.delete(row)
    if (!isReady && jobContinues(state, row)) return
    this.#changed.add(row)
    if (!this.#isReading) void this.#readChanged()
  }

  tick(now: number): void {
    for (let due = this.#deadlines.take(now); due !== undefined; due = this.#deadlines.take(now)) this.changed(due.row)
    for (const row of this.#recent.review(now, (parker) => this.#presenceOf(parker), MAX_WOKEN)) this.wake(row)
  }

  #presenceOf({ flow, peer, instance }: Parker): Presence {
    const { clock, state, roster, sending } = this.#components
    const members = sending.router.group(flow.agent)?.targets.get(peer)?.members
    if (members?.some((member) => member.instance === instance || member.instance === ANY_INSTANCE)) return 'present'
    void sending.resolver.widen(flow.agent)
    const route = { name: flow.agent, operation: jobOperationOf(flow.type) }
    const mayRun = sending.router.handles(route, clock.monotonic(), undefined) && !state.table.pauses.covers(flow)
    return mayRun && !roster.silent.has(peer) ? 'replaced' : 'absent'
  }

  /** Makes a job due, if the table says that it `mayBeWoken`. Its alias needs no page. */
  wake(row: number): void {
    const { state, proposer } = this.#components
    const { rows } = state.table
    const address = { agent: state.table.flowOf(row).agent, id: aliasOf(rows, row), sequence: rows.sequence[row]! }
    if (!this.#stopped) proposer.add({ kind: 'woken', ...address, attempt: 0, worker: '', ...NO_VALUE })
  }

  /** A call that has overtaken the report of its parking changes nothing. The worker repeats it. */
  async onWake(peer: string, { agent, id, time, attempt }: CallOf<'wake'>): Promise<WakeReply> {
    const { state, access, proposer, dispatcher, confirm, checkLeading } = this.#components
    const { table } = state
    if (!access.mayHost(peer, agent)) throw new MeshError('ERR_FORBIDDEN', `${peer} may not host agent "${agent}".`)
    await Promise.all([proposer.committed, confirm()])
    const row = table.find(agent, id)
    if (row === NONE) return { status: 'ended' }
    const status = await state.read(row, (stored): WakeReply['status'] => {
      checkLeading()
      if (stored.job.time !== time || !jobContinues(state, row)) return 'ended'
      if (table.isFinished(row)) return 'moved'
      const send = dispatcher.get(row) ?? dispatcher.create(row, stored)
      if (send.closed !== attempt) return send.accepts(peer, attempt) ? 'woken' : 'moved'
      if (send.recorded.kind === 'requeued') return 'ended'
      const hasWorker = send.recorded.kind === 'running' || table.parked.has(row)
      if (hasWorker && send.recorded.worker !== peer) return 'moved'
      if (send.recorded.kind === 'running' || send.wakes?.[1] !== attempt) return 'woken'
      dispatcher.keepers.wakers.set(row, [peer, attempt])
      if (table.parked.has(row)) this.wake(row)
      else this.changed(row)
      return 'woken'
    })
    await proposer.committed
    return { status: status ?? (table.rows.status[row] === Status.succeeded ? 'moved' : 'ended') }
  }

  async #readChanged(): Promise<void> {
    const pace = pacer(this.#components.clock)
    this.#isReading = true
    // The first wait lets the table finish its command.
    for (await pace(); this.#changed.size > 0 && !this.#stopped; await pace()) {
      const rows = this.#changed.values().take(READ_AHEAD).toArray()
      for (const row of rows) this.#changed.delete(row)
      await Promise.all(rows.map((row) => this.#read(row, (update) => this.#review(row, update))))
    }
    this.#isReading = false
  }

  /** Tells the worker of a job that has ended, and lets a due job overtake the backlog if it has to. */
  async #review(row: number, { agent, id, setbacks = {} }: StateUpdate): Promise<void> {
    const { clock, state, scheduler, dispatcher } = this.#components
    const { keepers, gate } = dispatcher
    const { kept = keepers.wakers.get(row), waits } = setbacks
    if (kept !== undefined && !jobContinues(state, row))
      return state.readPartly(row, id, ({ job: { time } }) => keepers.discard(kept, { agent, id, time }, true))
    if (state.table.rows.status[row] !== Status.ready) return
    const send = dispatcher.get(row)
    const isEarly = waits !== undefined && hasNews(waits, state.table.notificationsOf(row), clock.now())
    const isKept = kept !== undefined && !keepers.isReplaced(agent, kept[0])
    this.#setDeadline(row, isEarly ? undefined : waits?.until)
    scheduler.hasten(row, isKept ? (isEarly ? 'keptEarly' : 'kept') : isEarly ? 'early' : undefined)
    if (send === undefined || send.gone || send.holder !== undefined) return
    if ((isEarly && !send.skipsRetry) || (isKept && send.kept === undefined)) gate.recall([send])
  }

  /** Skips a job that has changed meanwhile, which is reviewed again, and one whose page cannot be read. */
  async #read<T>(row: number, use: (update: StateUpdate, time: number) => T): Promise<T | undefined> {
    const { table, pages } = this.#components.state
    const index = table.rows.updatePage[row]!
    const page = index === 0 ? undefined : await pages.read(index).catch(() => undefined)
    if (page === undefined || this.#stopped || table.rows.updatePage[row] !== index) return undefined
    return use(page.items[table.rows.updateItem[row]!] as StateUpdate, page.time)
  }

  #setDeadline(row: number, at: number | undefined): void {
    const former = this.#deadlineOf.get(row)
    if (this.#deadlineOf.delete(row)) this.#deadlines.remove(former!)
    if (at === undefined) return
    const deadline = { row, at, slot: -1 }
    this.#deadlineOf.set(row, deadline)
    this.#deadlines.add(deadline)
  }

  stop(): void {
    this.#stopped = true
  }
}
