/** Keeps a job with units away from the workers that cannot replay them. */

import { MeshError } from '../../../protocols/errors.ts'
import { decodeStep } from '../../../protocols/replicated-jobs/step-codec.ts'
import { jobsWaiting } from '../../delivery/events.ts'
import { flowKeyOf } from '../../delivery/sender/pools/waiting-item.ts'
import type { Template } from '../../messaging/options/templates.ts'
import { mayHandle } from '../../routing/core/candidates.ts'
import { fits } from '../../routing/core/route-constraints.ts'
import { admits, type Member } from '../../routing/core/target-group.ts'
import type { Steps } from '../core/steps.ts'
import type { JobState } from '../replica/job-state.ts'
import type { JobSend } from './job-send.ts'
import type { Term } from './term.ts'
import { readUpdates } from './update-reader.ts'
import type { WorkerRoster } from './worker-roster.ts'

const REVIEW_MS = 250
/** A shorter wait is part of an ordinary restart and is not reported. */
const REPORT_AFTER_MS = 1_000
const NO_NEWER_WORKER =
  'These jobs have stored calls of durable(), which a worker of 0.4.0 or earlier would repeat. They wait until their ttl. ' +
  'Start a worker of 0.5.0 or later, or cancel them and retry them with discardSteps.'

interface NewerWorkersComponents extends Term {
  readonly roster: WorkerRoster
  /** Returns jobs that no worker holds to the scheduler. */
  putBack(sends: readonly JobSend[]): void
}

/**
 * A *unit* is a stored call of the AI SDK. The journal itself shows whether a job has one, so no leader can lose that
 * fact. It is read only when the router has chosen an older worker, which a pool without such workers never pays for.
 *
 * Invariant: a job that waits for a newer worker, or is assigned to one, is put back once that is out of date.
 */
export class NewerWorkers {
  readonly #components: NewerWorkersComponents
  /** How many of a journal's first steps have no unit, or `true` if it has one. Discarded steps get a new `Steps`. */
  readonly #searched = new WeakMap<Steps, number | true>()
  readonly #assigned = new Set<JobSend>()
  /** Since when each job has waited, in monotonic ms. */
  readonly #waiting = new Map<JobSend, number>()
  /** The flows whose current wait has had its event. */
  #reported = new Set<string>()
  #reviewAt = 0

  constructor(components: NewerWorkersComponents) {
    this.#components = components
  }

  /** Whether `hasUnits` has to be asked before the job goes to this worker. */
  mustCheck({ draft }: JobSend, peer: string): boolean {
    return draft!.extra?.steps === true && this.#components.roster.replaysUnits(peer) !== true
  }

  /** Call once the job has a holder, because no other worker can add a step then. Rejects with `ERR_STORAGE`. */
  async hasUnits({ row }: JobSend): Promise<boolean> {
    const { state, proposer } = this.#components
    // The previous attempt may have steps on their way into the log.
    await proposer.committed
    const steps = state.table.steps.get(row)
    if (steps === undefined) return false
    const [from, to] = [this.#searched.get(steps) ?? 0, steps.length]
    const isFound = from === true || (await hasUnitsIn(state, steps, from, to))
    if (this.#searched.get(steps) !== true) this.#searched.set(steps, isFound || to)
    return isFound
  }

  /** Sets the `newerWorker` of a job that is known to need one. Returns false if the job now waits for such a worker. */
  assign(send: JobSend): boolean {
    const { state, sending, clock } = this.#components
    const steps = state.table.steps.get(send.row)
    if (steps === undefined || this.#searched.get(steps) !== true) return true
    send.newerWorker = undefined
    this.#assigned.delete(send)
    const usable = this.#usable(send.template)
    if (usable === undefined) return true
    if (!usable.some(({ target }) => target.locality.peer === send.home)) send.home = undefined
    const members = this.#allowed(send, usable)
    if (members.length === 0) this.#waiting.set(send, clock.monotonic())
    else {
      // The job cannot leave a busy worker afterwards, so distance decides only among the idle ones.
      const isTaken = (member: Member): boolean => member.inFlight > 0 || !members.includes(member)
      const nearest = members[0]!.target.group.pick(clock.monotonic(), undefined, isTaken)
      send.newerWorker = (nearest ?? members[Math.floor(sending.random() * members.length)]!).target.locality.peer
      this.#assigned.add(send)
    }
    return members.length > 0
  }

  isWaiting(send: JobSend | undefined): boolean {
    return send !== undefined && this.#waiting.has(send)
  }

  /** `now` is in monotonic ms. */
  review(now: number): void {
    if (now < this.#reviewAt || this.#assigned.size + this.#waiting.size + this.#reported.size === 0) return
    this.#reviewAt = now + REVIEW_MS
    const known = new Map<Template, Member[] | undefined>()
    const usableFor = ({ template }: JobSend): Member[] | undefined => {
      if (!known.has(template)) known.set(template, this.#usable(template))
      return known.get(template)
    }
    for (const sends of [this.#assigned, this.#waiting])
      for (const send of sends.keys()) if (send.gone) sends.delete(send)
    const hasLostWorker = (send: JobSend): boolean =>
      send.holder === undefined && !usableFor(send)?.some(({ target }) => target.locality.peer === send.newerWorker)
    const mayGoOn = (send: JobSend): boolean =>
      usableFor(send) === undefined || this.#allowed(send, usableFor(send)!).length > 0
    this.#components.putBack([
      ...this.#assigned.values().filter(hasLostWorker),
      ...this.#waiting.keys().filter(mayGoOn)
    ])
    this.#report(now)
  }

  #report(now: number): void {
    const late = this.#waiting.keys().filter((send) => !send.gone && now - this.#waiting.get(send)! >= REPORT_AFTER_MS)
    const flows = Map.groupBy(late, ({ template }) => flowKeyOf(template))
    for (const [flow, sends] of flows) {
      if (this.#reported.has(flow)) continue
      this.#components.emit({
        ...jobsWaiting(sends[0]!.template, 'no-handler', sends.length),
        message: NO_NEWER_WORKER
      })
    }
    this.#reported = new Set(flows.keys())
  }

  /**
   * The reachable instances that handle the type and are not known to be older. Undefined if the pool has no older
   * instance, so that ordinary routing will do.
   */
  #usable({ name, operation }: Template): Member[] | undefined {
    const { sending, roster, clock } = this.#components
    const members = [...(sending.router.group(name)?.members() ?? [])]
    const newer = members.filter(({ target }) => roster.replaysUnits(target.locality.peer) !== false)
    if (newer.length === members.length) return undefined
    const now = clock.monotonic()
    const usable = newer.filter(
      (member) =>
        mayHandle(member, operation, now) &&
        admits(member.target, now, undefined) &&
        !sending.links.reconnections.isReconnecting(member.target.locality.peer)
    )
    // A partial view may lack the newer workers.
    if (usable.length === 0) void sending.resolver.widen(name)
    return usable
  }

  /** An exactly-once job stays with the worker or group that has claimed it, or with the owner of its key. */
  #allowed({ wanted, template }: JobSend, members: readonly Member[]): Member[] {
    const now = this.#components.clock.monotonic()
    const key = wanted?.peer === undefined ? wanted?.key : undefined
    const handles = (member: Member): boolean => mayHandle(member, template.operation, now)
    const owner = key === undefined ? undefined : members[0]?.target.group.owner(key, handles)
    return members.filter((member) => fits(member, wanted) && (owner ?? member) === member)
  }
}

/** Whether one of these steps is the note that begins a unit. Throws if an absent voter may have an unreadable one. */
async function hasUnitsIn(state: JobState, steps: Steps, from: number, to: number): Promise<boolean> {
  for await (const found of readUpdates(state, steps, from, to)) {
    if (found instanceof MeshError) throw found
    if (found !== undefined && decodeStep(found.update.data).key.startsWith('request ')) return true
  }
  return false
}
