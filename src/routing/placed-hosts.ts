/** Lets calls wait while a placed agent is between two hosts. */

import { type WaitBounds, withDeadline } from '../base/deadline.ts'
import type { Clock, Timer } from '../base/ports.ts'
import { stoppedError } from '../base/stopped-error.ts'
import type { Membership } from '../membership/types.ts'
import { PlacedNames, type PlacementRights } from './core/placed-names.ts'
import type { RouteConstraints } from './core/route-constraints.ts'
import type { Router } from './core/router.ts'
import { noHostError } from './errors.ts'

export interface PlacedHostsComponents extends PlacementRights {
  readonly clock: Clock
  readonly membership: Membership
  readonly router: Pick<Router, 'reachable'>
  /** Looks for hosts outside the membership view. */
  widen(name: string): Promise<void> | undefined
}

/** The longest wait of a call. It covers a failover after the host and the leader have died together. */
export const HOST_WAIT_MS = 30_000
/** A circuit breaker admits calls again without an event. */
const POLL_MS = 100
/** The limit for each name, because at-most-once messages have no other. */
const MAX_WAITERS = 16_384

/** Invariant: the calls for one name resume in the order in which they began to wait. */
export class PlacedHosts {
  readonly #components: PlacedHostsComponents
  readonly #names: PlacedNames
  readonly #waiters = new Map<string, Set<PromiseWithResolvers<void>>>()
  #timer: Timer | undefined
  #stopped = false

  constructor(components: PlacedHostsComponents) {
    this.#components = components
    this.#names = new PlacedNames(components)
    const { membership, clock } = components
    membership.subscribe((event) => {
      const { record, entries } = event.member
      if (event.kind === 'entry') this.#names.update(record.peer, event.entry.key, event.entry.value, clock.monotonic())
      if (event.kind !== 'member-down') return
      for (const key of entries.keys()) this.#names.update(record.peer, key, undefined, clock.monotonic())
    })
  }

  /** Sets or deletes one of this node's entries about placements, and returns its version. Throws `ERR_LIMIT`. */
  announce(key: string, value: unknown): number {
    const { membership, clock } = this.#components
    const version = value === undefined ? membership.delete(key) : membership.set(key, value)
    this.#names.update(membership.self.peer, key, value, clock.monotonic())
    return version
  }

  names(): string[] {
    return this.#names.all(this.#components.clock.monotonic())
  }

  /** Whether the agent is placed, and a call with these constraints may follow it to another node. */
  has(name: string, constraints?: RouteConstraints): boolean {
    if (constraints?.peer !== undefined || constraints?.instance !== undefined) return false
    return this.#names.has(name, this.#components.clock.monotonic())
  }

  /** Like `has`, while the agent has no reachable host. */
  lacksHost(name: string, constraints?: RouteConstraints): boolean {
    const { router, clock } = this.#components
    return this.has(name, constraints) && !router.reachable(name, clock.monotonic())
  }

  /**
   * Resolves at the next check that finds the agent reachable or no longer placed. Rejects with `ERR_NO_RESPONDERS` at
   * the timeout or after `HOST_WAIT_MS`, or with `ERR_ABORTED` or `ERR_STOPPED`.
   */
  async wait(name: string, { timeout = HOST_WAIT_MS, signal }: WaitBounds = {}): Promise<void> {
    if (this.#stopped) throw stoppedError()
    const { clock, widen } = this.#components
    const waiters = this.#waiters.get(name) ?? new Set()
    if (timeout <= 0 || waiters.size >= MAX_WAITERS) throw noHostError(name)
    if (waiters.size === 0 && this.lacksHost(name)) void widen(name)?.then(() => this.check(name))
    const waiter = Promise.withResolvers<void>()
    this.#waiters.set(name, waiters.add(waiter))
    this.#schedule()
    try {
      const bounds = { timeout: Math.min(timeout, HOST_WAIT_MS), signal }
      await withDeadline(waiter.promise, clock, bounds, () => noHostError(name))
    } finally {
      waiters.delete(waiter)
    }
  }

  /** Resumes the calls for a name if their wait is over. */
  check(name: string): void {
    const waiters = this.#waiters.get(name)
    if (waiters === undefined || (waiters.size > 0 && this.lacksHost(name))) return
    this.#waiters.delete(name)
    for (const { resolve } of waiters) resolve()
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    const error = stoppedError()
    for (const waiters of this.#waiters.values()) for (const { reject } of waiters) reject(error)
    this.#waiters.clear()
  }

  #schedule(): void {
    this.#timer ??= this.#components.clock.after(POLL_MS, () => {
      this.#timer = undefined
      for (const name of this.#waiters.keys()) this.check(name)
      for (const name of this.#waiters.keys()) void this.#components.widen(name)
      if (this.#waiters.size > 0) this.#schedule()
    })
  }
}
