/** Tracks which workers may hold jobs, so that a new leader knows whose reports to wait for. */

import { PROTOCOL } from '../../../protocols/point-to-point/constants.ts'
import {
  JOB_RETRY_AT_FEATURE,
  JOB_UNITS_FEATURE,
  JOB_WAITS_FEATURE,
  REPLICATED_JOBS_FEATURE
} from '../../../protocols/replicated-jobs/constants.ts'
import type { Term } from './term.ts'

/** How often silent workers are asked again. */
const RESYNC_MS = 250
/** How often workers that have left and hold no job are taken off the roster. */
const SWEEP_MS = 1_000

/** Invariant: a worker that reports its runs is on the committed roster before it is sent a job. */
export class WorkerRoster {
  /** When this leadership began, in monotonic ms. */
  readonly since: number
  readonly #components: Term
  readonly #changed: () => void
  /** The workers whose complete report is due, and until when in monotonic ms. At first those of earlier leaders. */
  readonly silent: Map<string, number> = new Map()
  readonly #asking = new Set<string>()
  /** Changes that are not committed yet, by agent and peer. */
  readonly #joining = new Map<string, Promise<boolean>>()
  readonly #leaving = new Set<string>()
  #askedAt = Number.NEGATIVE_INFINITY
  #sweptAt: number

  /** `changed` is called when a worker has reported, or its time is up. */
  constructor(components: Term, changed: () => void) {
    this.#changed = changed
    this.#components = components
    this.since = this.#sweptAt = components.sending.clock.monotonic()
    for (const peers of components.state.table.workers.values())
      for (const peer of peers) this.silent.set(peer, this.since + components.sending.limits.deliveryTimeout)
  }

  /** Whether a worker that has not reported may still hold jobs of the agent. */
  awaits(agent: string): boolean {
    const peers = this.silent.size === 0 ? undefined : this.#components.state.table.workers.get(agent)
    return peers?.values().some((peer) => this.silent.has(peer)) === true
  }

  /** Asks the worker for a complete report now, unless one is due already. */
  expect(peer: string): void {
    if (this.silent.has(peer)) return
    const { clock, limits } = this.#components.sending
    this.silent.set(peer, clock.monotonic() + limits.deliveryTimeout)
    this.ask(peer)
  }

  /** Asks the worker to report all its runs, without waiting for that. */
  ask(peer: string): void {
    if (this.#asking.has(peer)) return
    const answered = (): boolean => this.#asking.delete(peer)
    this.#asking.add(peer)
    this.#resync(peer).then(answered, answered)
  }

  #resync(peer: string): Promise<unknown> {
    const { channel, sending, leadershipIndex } = this.#components
    return channel.call(peer, { op: 'resync', epoch: leadershipIndex }, undefined, sending.limits.deliveryTimeout)
  }

  reported(peer: string): void {
    if (this.silent.delete(peer)) this.#changed()
  }

  reports(agent: string, peer: string): boolean {
    return this.#components.state.table.workers.get(agent)?.has(peer) === true
  }

  /** Prepares to send a job to the worker. Returns whether it reports its runs. Rejects with `ERR_LINK_CLOSED`. */
  enlist(agent: string, peer: string): boolean | Promise<boolean> {
    const key = this.#leaving.size + this.#joining.size === 0 ? '' : `${peer} ${agent}`
    const joining = this.#joining.get(key)
    if (joining !== undefined) return joining
    const capable = this.#isCapable(peer)
    if (capable === false || (capable && this.reports(agent, peer) && !this.#leaving.has(key))) return capable
    const joined = this.#join(agent, peer).finally(() => this.#joining.delete(`${peer} ${agent}`))
    this.#joining.set(`${peer} ${agent}`, joined)
    return joined
  }

  /** Whether an enlisted worker can resume and undo jobs. */
  resumes(peer: string): boolean {
    return this.#isCapable(peer, JOB_WAITS_FEATURE) === true
  }

  /** Whether the worker may get a job during its retry delay, as far as this node knows. */
  holdsRetries(peer: string): boolean {
    return this.#isCapable(peer, JOB_RETRY_AT_FEATURE) !== false
  }

  /** Whether the worker can replay a job with units. Undefined until its hello is known. */
  replaysUnits(peer: string): boolean | undefined {
    return this.#isCapable(peer, JOB_UNITS_FEATURE)
  }

  /** Undefined until the peer's hello is known. */
  #isCapable(peer: string, feature: string = REPLICATED_JOBS_FEATURE): boolean | undefined {
    const { self, links, foreign } = this.#components.sending
    if (peer === self || foreign.at(peer) !== undefined) return peer === self
    const hello = links.helloOf(peer)
    return hello && Array.isArray(hello.features) && hello.features.includes(feature)
  }

  async #join(agent: string, peer: string): Promise<boolean> {
    const { sending, proposer } = this.#components
    if (this.#isCapable(peer) === undefined)
      await sending.pointToPoint.ready(sending.links.to(peer, PROTOCOL, 'normal'))
    if (this.#isCapable(peer) !== true) return false
    proposer.add({ kind: 'worker', agent, peer, present: true })
    await proposer.committed
    return true
  }

  /** `holders` lists the agent and worker of each job that a worker holds. */
  tick(now: number, holders: () => Iterable<[agent: string, peer: string]>): void {
    if (this.silent.size > 0) this.#ask(now)
    else if (now - this.#sweptAt >= SWEEP_MS) {
      this.#sweptAt = now
      this.#sweep(holders)
    }
  }

  #ask(now: number): void {
    for (const [peer, until] of this.silent) if (now >= until) this.reported(peer)
    if (now - this.#askedAt < RESYNC_MS) return
    this.#askedAt = now
    for (const peer of this.silent.keys()) this.ask(peer)
  }

  #sweep(holders: () => Iterable<[agent: string, peer: string]>): void {
    const { state, proposer, sending } = this.#components
    let busy: Set<string> | undefined
    for (const [agent, peers] of state.table.workers) {
      for (const peer of peers) {
        const key = `${peer} ${agent}`
        if (sending.router.group(agent)?.targets.has(peer) || this.#leaving.has(key)) continue
        busy ??= new Set(Array.from(holders(), ([name, holder]) => `${holder} ${name}`))
        if (busy.has(key)) continue
        const left = (): boolean => this.#leaving.delete(key)
        this.#leaving.add(key)
        proposer.add({ kind: 'worker', agent, peer, present: false })
        proposer.committed.then(left, left)
      }
    }
  }
}
