/** Tracks which workers may hold jobs, so that a new leader knows whose reports to wait for. */

import type { Term } from './term.ts'

/** How often silent workers are asked again. */
const RESYNC_MS = 250
/** How often workers that have left and hold no job are taken off the roster. */
const SWEEP_MS = 1_000

/**
 * Invariant: a node of the mesh is on the committed roster before it is sent a job. An external host, such as an Erlang
 * node, sends no reports and is never on it.
 */
export class WorkerRoster {
  /** When this leadership began, in monotonic ms. */
  readonly since: number
  readonly #components: Term
  readonly #changed: () => void
  /** The workers whose complete report is due, and until when in monotonic ms. At first those of earlier leaders. */
  readonly silent: Map<string, number> = new Map()
  readonly #asking = new Set<string>()
  /** Changes that are not committed yet, by agent and peer. */
  readonly #joining = new Map<string, Promise<unknown>>()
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

  /** Prepares to send a job to the worker. Returns a promise unless that may happen at once. */
  enlist(agent: string, peer: string): Promise<unknown> | undefined {
    const { sending, proposer } = this.#components
    const key = this.#leaving.size + this.#joining.size === 0 ? '' : `${peer} ${agent}`
    const joining = this.#joining.get(key)
    if (joining !== undefined) return joining
    if ((this.reports(agent, peer) && !this.#leaving.has(key)) || sending.foreign.at(peer) !== undefined)
      return undefined
    proposer.add({ kind: 'worker', agent, peer, present: true })
    const joined = proposer.committed.finally(() => this.#joining.delete(`${peer} ${agent}`))
    this.#joining.set(`${peer} ${agent}`, joined)
    return joined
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
