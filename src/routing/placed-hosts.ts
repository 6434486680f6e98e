/** Lets calls wait while a placed agent is between two hosts. */

import type { WaitBounds } from '../base/deadline.ts'
import type { Clock } from '../base/ports.ts'
import type { Membership } from '../membership/types.ts'
import { PlacedNames, type PlacementRights } from './core/placed-names.ts'
import type { RouteConstraints } from './core/route-constraints.ts'
import type { Router } from './core/router.ts'
import { noHostError } from './errors.ts'
import { HostWaiters } from './host-waiters.ts'

export interface PlacedHostsComponents extends PlacementRights {
  readonly clock: Clock
  readonly membership: Membership
  readonly router: Pick<Router, 'reachable'>
  /** Looks for hosts outside the membership view. */
  widen(name: string): Promise<void> | undefined
}

/** The longest wait of a call. It covers a failover after the host and the leader have died together. */
export const HOST_WAIT_MS = 30_000

/** Invariant: the calls for one name resume in the order in which they began to wait. */
export class PlacedHosts {
  readonly #components: PlacedHostsComponents
  readonly #names: PlacedNames
  readonly #waiters: HostWaiters

  constructor(components: PlacedHostsComponents) {
    this.#components = components
    this.#names = new PlacedNames(components)
    const { membership, clock } = components
    this.#waiters = new HostWaiters(clock)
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
  wait(name: string, { timeout = HOST_WAIT_MS, signal }: WaitBounds = {}): Promise<void> {
    if (!this.#waiters.has(name) && this.lacksHost(name))
      void this.#components.widen(name)?.then(() => this.check(name))
    const mustWait = (): boolean => {
      const lacksHost = this.lacksHost(name)
      if (lacksHost) void this.#components.widen(name)
      return lacksHost
    }
    return this.#waiters.wait(name, mustWait, { timeout: Math.min(timeout, HOST_WAIT_MS), signal }, () =>
      noHostError(name)
    )
  }

  /** Resumes the calls for a name if their wait is over. */
  check(name: string): void {
    this.#waiters.check(name)
  }

  stop(): void {
    this.#waiters.stop()
  }
}
