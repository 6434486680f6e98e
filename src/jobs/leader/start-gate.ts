/** Applies pauses, limits and replacements to the jobs that the leader has loaded. */

import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import type { ShortLivedMap } from '../../base/core/collections/short-lived-map.ts'
import type { Scheduler } from '../core/scheduler.ts'
import type { JobSend, Occupancy } from './job-send.ts'
import { SettlingKeys } from './settling-keys.ts'
import type { Term } from './term.ts'
import type { WorkerRoster } from './worker-roster.ts'

export interface StartGateComponents extends Term {
  readonly roster: WorkerRoster
  readonly scheduler: Scheduler
  /** By row. */
  readonly sends: ShortLivedMap<number, JobSend>
  /** Returns a job that no worker holds to the scheduler. */
  putBack(send: JobSend): void
}

/**
 * Keeps the replaceable jobs with a key from starting until `end`. Replaceability is evaluated at `since`, in ms since
 * 1970. The submission's command has no earlier time, so it cannot replace a job that the hold has let through.
 */
interface KeyHold {
  readonly since: number
  readonly end: Promise<void>
}

/** Invariant: a job is transmitted, or left in a worker's queue, only while `mayStart` allows it. */
export class StartGate {
  readonly settling: SettlingKeys
  readonly #components: StartGateComponents
  /** By key, the `replace` submissions that are not committed yet. Unstarted jobs with that key wait for them. */
  readonly #heldKeys = new Map<number, Set<KeyHold>>()

  constructor(components: StartGateComponents) {
    this.#components = components
    this.settling = new SettlingKeys(components)
  }

  /** Whether a job that has not started may do so now. If so, it has a place. */
  mayStart({ row, isRecalled }: JobSend): boolean {
    const { clock, state, scheduler } = this.#components
    const { pauses, limits } = state.table
    if (isRecalled || this.holdOf(row) !== undefined) return false
    if (this.settling.holdOf(row) !== undefined) return false
    return pauses.size + limits.size === 0 || scheduler.admit(row, clock.now())
  }

  /** A pause or a limit has changed. The running jobs keep their places, and the others get what is left, oldest first. */
  review(): void {
    const sends = [...this.#components.sends.values()].filter(({ gone }) => !gone).sort((a, b) => a.ticket - b.ticket)
    for (const send of sends)
      if (hasStarted(send) && !send.isResting) this.#components.scheduler.places.hold(send.row, false)
    this.recall(sends.filter((send) => !hasStarted(send) && !this.mayStart(send)))
  }

  /** The jobs in each window, oldest first. A job whose worker has not answered its recall leaves its window. */
  unstarted(): Map<Occupancy | undefined, JobSend[]> {
    const sends: JobSend[] = []
    for (const send of this.#components.sends.values()) {
      if (send.window === undefined || send.gone) continue
      if (send.isRecalled) send.leaveWindow()
      else sends.push(send)
    }
    return Map.groupBy(
      sends.sort((a, b) => a.ticket - b.ticket),
      ({ window }) => window
    )
  }

  /** Puts the jobs back, and asks their workers for those that have been sent. */
  recall(sends: readonly JobSend[]): void {
    for (const send of sends.toReversed()) {
      if (send.holder === undefined) this.#components.putBack(send)
      else send.isRecalled = true
    }
    for (const peer of new Set(sends.map(({ holder }) => holder)))
      if (peer !== undefined) this.#components.roster.ask(peer)
  }

  /** The workers that have a recalled job, and are not known to have started it. */
  recalled(agent?: string): string[] {
    const sends = this.#components.sends
      .values()
      .filter((send) => send.isRecalled && send.template.name === (agent ?? send.template.name))
    return [...new Set(sends.flatMap(({ holder }) => (holder === undefined ? [] : [holder])))]
  }

  /** Starts no job with one of these keys that could be replaced, until the hold ends. */
  holdKeys(keys: readonly number[], hold: KeyHold): void {
    for (const key of keys) {
      const holds = this.#heldKeys.get(key) ?? new Set()
      this.#heldKeys.set(key, holds.add(hold))
      void hold.end.then(() => holds.delete(hold) && holds.size === 0 && this.#heldKeys.delete(key))
    }
  }

  /** The end of a hold on the job, if there is one. */
  holdOf(row: number): Promise<void> | undefined {
    const { rows, rivals } = this.#components.state.table
    const holds = this.#heldKeys.size === 0 ? undefined : this.#heldKeys.get(rows.key[row]!)
    return holds?.values().find(({ since }) => rivals.isReplaceable(row, since))?.end
  }

  /** The jobs that are known to run, or to wait on their workers. */
  running(): Iterable<JobSend> {
    return this.#components.sends.values().filter((send) => hasStarted(send))
  }

  /** The current attempt has started, or may have. */
  started(send: JobSend): void {
    const { sending, scheduler, proposer } = this.#components
    const { template, id, sequence, worker, wakes, attempts } = send
    send.isRecalled = false
    if (send.window !== undefined) send.leaveWindow(sending.links.iteration.monotonic - send.since)
    const recorded = scheduler.places.started(send.row)
    if (recorded === undefined) return
    // A run that resumes after a wait continues its attempt.
    if (wakes?.[1] === attempts - 1) recorded()
    else {
      const update = { agent: template.name, id, sequence, attempt: attempts, worker }
      proposer.onApplied(proposer.add({ kind: 'spent', ...update, ...NO_VALUE }), recorded)
    }
  }

  /** Follows what a running job's report says about its place. */
  place(send: JobSend, need: 'held' | 'released' | 'wanted'): void {
    const { scheduler, roster } = this.#components
    const { places } = scheduler
    const asks = need === 'wanted' || (need === 'held' && send.hasLostPlace)
    // A worker that has not reported may have runs that the table does not show.
    const mustWait = asks && roster.awaits(send.template.name)
    if (need === 'held' && !asks) places.hold(send.row, false)
    else if (need === 'released' || mustWait || send.isPlaceAssumed) places.release(send.row)
    send.isPlaceAssumed = false
    send.isResting = asks ? mustWait || !places.resume(send.row) : need === 'released'
    send.hasLostPlace &&= need === 'held' && send.isResting
  }

  /**
   * Tells the job's worker to repeat its request for the quota of the step with this key, or without a key to
   * report the run, which asks for its place. A failed call is ignored, because the worker also polls.
   */
  proceed(row: number, key = ''): void {
    const { channel, sending } = this.#components
    const send = this.#components.sends.get(row)
    if (send?.holder === undefined) return
    if (key === '') send.isResting = false
    const call = { op: 'proceed', agent: send.template.name, id: send.id, time: send.time, key } as const
    channel.call(send.holder, call, undefined, sending.limits.deliveryTimeout).catch(() => {})
  }
}

function hasStarted({ gone, holder, recorded }: JobSend): boolean {
  return !gone && holder !== undefined && recorded.kind === 'running'
}
