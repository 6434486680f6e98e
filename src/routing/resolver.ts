/** The slow path of routing: waits for capacity or looks up a name when the router has no available instance. */

import { type MeshError, propertyOf, wasThrown } from '../../protocols/errors.ts'
import { BoundedMap } from '../base/core/collections/bounded-map.ts'
import { type ProgressBounds, type WaitBounds, withDeadline } from '../base/deadline.ts'
import type { Clock, Host } from '../base/ports.ts'
import { ExpiringCache } from '../directory/cache.ts'
import type { Directory } from '../directory/types.ts'
import type { Reconnections } from '../links/resumption/reconnections.ts'
import type { Membership } from '../membership/types.ts'
import type { AbsentHosts } from './absent-hosts.ts'
import { fits, only, type RouteConstraints } from './core/route-constraints.ts'
import type { Route, Router } from './core/router.ts'
import { ANY_INSTANCE, type Member } from './core/target-group.ts'
import { circuitOpenError, noAgentError, noHostError, partialViewError } from './errors.ts'
import type { ForeignTable } from './foreign-hosts.ts'
import type { PlacedHosts } from './placed-hosts.ts'
import type { Claims } from './route-sync.ts'

export interface ResolverComponents {
  clock: Clock
  host: Host
  router: Router
  membership: Membership
  directory: Pick<Directory, 'find' | 'forget' | 'isRunning'>
  foreign: Pick<ForeignTable, 'at'>
  placedHosts: PlacedHosts
  absentHosts: AbsentHosts
  reconnections: Pick<Reconnections, 'isSteady'>
  claims: Pick<Claims, 'mayHost'>
  /** Counts the nodes that announce the name but are not authorized to host it. */
  unauthorizedHosts: (name: string) => number
  /** How long a name may take to appear in the view, in ms. */
  resolveTimeout: number
  /** Called when a call has to wait for the concurrency limit. */
  throttled: () => void
}

/** How long a directory result is used. */
const ROUTE_TTL_MS = 30_000
/** How long a stale directory result is ignored, about the time of a restart. */
const NEGATIVE_TTL_MS = 2_000
const MAX_REFUSED = 4_096
/** Nodes taken from one lookup, in case one is gone. */
const MAX_RESULTS = 3
/** Nodes taken from a search for further instances. */
const MAX_WIDENED = 20
/** How often the directory is asked for further instances of one name. */
const WIDEN_INTERVAL_MS = 2_000

/**
 * With a complete view, an unknown name does not exist. If membership spreads indirectly, the resolver waits for an
 * announcement. If the mesh exceeds the view, it queries the directory, with one lookup per name at a time.
 */
export class Resolver {
  readonly placed: PlacedHosts
  readonly absent: AbsentHosts
  readonly membership: Pick<Membership, 'isJoined' | 'whenJoined' | 'notJoined'>
  readonly #components: ResolverComponents
  readonly #lookups = new Map<string, Promise<void>>()
  /** Temporary routes that have not expired. */
  readonly #temporaryRoutes = new Set<{ name: string; peer: string }>()
  /** The latest search for further instances of each name. */
  readonly #widenings = new ExpiringCache<Promise<void>>(MAX_REFUSED)
  readonly #queries = new BoundedMap<string, { running: number; endedAt: number }>(MAX_REFUSED)
  readonly #refused = new ExpiringCache<true>(MAX_REFUSED)

  constructor(components: ResolverComponents) {
    this.#components = components
    this.placed = components.placedHosts
    this.absent = components.absentHosts
    this.membership = components.membership
  }

  /** Like `find`, but waits for the next host of a placed agent. Also rejects with `ERR_TIMEOUT` or `ERR_ABORTED`. */
  resolve(name: string, constraints?: RouteConstraints, bounds?: ProgressBounds): Promise<void> {
    if (this.placed.lacksHost(name, constraints)) return this.#awaitHost(name, bounds)
    return withDeadline(this.find(name, constraints), this.#components.clock, bounds)
  }

  async #awaitHost(name: string, bounds: WaitBounds | undefined): Promise<void> {
    await this.placed.wait(name, bounds)
    if (!this.#components.router.has(name)) throw this.#absenceOf(name)
  }

  #absenceOf(name: string, constraints?: RouteConstraints): MeshError {
    if (this.placed.lacksHost(name, constraints)) return noHostError(name)
    return noAgentError(name, this.#components.unauthorizedHosts(name))
  }

  /** Resolves when a concurrency slot may be free. Senders are served round robin, and a keyed call waits for its owner. */
  awaitSlot(
    name: string,
    type: string,
    constraints: RouteConstraints | undefined,
    bounds: ProgressBounds,
    sender: string
  ): Promise<void> {
    const { router, clock, throttled } = this.#components
    const { promise, resolve } = Promise.withResolvers<void>()
    throttled()
    const waiter = router.wait(name, type, constraints, resolve, true, sender)
    if (waiter === undefined) resolve()
    return withDeadline(promise, clock, bounds).catch((error: unknown) => {
      waiter?.leave()
      throw error
    })
  }

  /**
   * Like `awaitSlot`, for messages that must keep their order. `resume` must choose synchronously, because another
   * message could take the slot during an await.
   */
  onSlot(
    name: string,
    type: string,
    constraints: RouteConstraints | undefined,
    resume: () => void,
    sender: string
  ): void {
    this.#components.throttled()
    this.#components.router.wait(name, type, constraints, resume, false, sender)
  }

  /** Whether every matching instance is on a host that is reconnecting. */
  awaitsReturn(name: string, constraints?: RouteConstraints, operation?: Route['operation']): boolean {
    return this.absent.awaited(name, constraints, operation).length > 0
  }

  /** Whether no matching instance is known, and that proves nothing because this node has not joined the mesh. */
  awaitsJoin(name: string, constraints?: RouteConstraints): boolean {
    const { membership, router, host, foreign } = this.#components
    if (membership.isJoined || router.hosts(name, constraints)) return false
    const peer = constraints?.peer
    return peer === undefined || (peer !== host.peer && foreign.at(peer) === undefined)
  }

  /** Whether work that waits for `peer` could move to a steady instance on another node. */
  hasAlternative(route: Route, constraints: RouteConstraints | undefined, peer: string): boolean {
    const { router, clock, reconnections } = this.#components
    void this.widen(route.name)
    const group = router.group(route.name)
    const required = group && constraints && only(group, constraints)
    return (required ? [required] : [...(group?.targets.values() ?? [])]).some(({ locality: { peer: other } }) => {
      if (other === peer || (constraints?.peer ?? other) !== other || !reconnections.isSteady(other)) return false
      return router.handles(route, clock.monotonic(), { ...constraints, peer: other })
    })
  }

  /** When the directory was last being asked for the name, in monotonic ms. A lookup advances, or fails by itself. */
  lookedUpAt(name: string): number {
    const queries = this.#queries.get(name)
    return queries?.running ? this.#components.clock.monotonic() : (queries?.endedAt ?? Number.NEGATIVE_INFINITY)
  }

  /** Whether a name without a known instance certainly has none. */
  get complete(): boolean {
    const { isJoined, partial } = this.#components.membership
    return isJoined && !partial
  }

  /**
   * Adds the instances beyond the membership view to the router. Call it when the known ones are busy or unfit. Never
   * rejects, and returns undefined if the view has room for the whole mesh.
   */
  widen(name: string): Promise<void> | undefined {
    const { membership, clock } = this.#components
    if (!membership.crowded) return undefined
    let search = this.#widenings.get(name, clock.monotonic())
    if (search === undefined) {
      let count = 0
      search = this.#queryDirectory(name, undefined, () => ++count >= MAX_WIDENED).then(() => {
        // The directory does not cache a search that ends early.
        this.#widenings.set(name, search!, clock.monotonic() + (count < MAX_WIDENED ? WIDEN_INTERVAL_MS : ROUTE_TTL_MS))
      })
      this.#widenings.set(name, search, Number.POSITIVE_INFINITY)
    }
    return search
  }

  /** Resolves once a lookup has added an instance to the router. Rejects with `ERR_NO_RESPONDERS`, `ERR_CIRCUIT_OPEN`, `ERR_NOT_JOINED` or `ERR_OVERLOADED`. */
  find(name: string, constraints: RouteConstraints | undefined): Promise<void> {
    const { router, membership, foreign, directory } = this.#components
    const { peer, instance, key } = constraints ?? {}
    if (peer !== undefined && instance === undefined && foreign.at(peer) !== undefined)
      return this.#addExternalRoute(name, peer)
    const members = router.group(name)?.members() ?? []
    const known = [...members].some((member) => fits(member, constraints))
    const otherwise = known ? circuitOpenError(name) : this.#absenceOf(name, constraints)
    // A lookup cannot help: the directory lists no instances, and a key stays with a failing owner.
    const settled = instance !== undefined || (known && key !== undefined)
    if (settled || !membership.partial || (known && !membership.crowded)) return Promise.reject(otherwise)
    const id = `${peer ?? ''}/${name}`
    let asking = this.#lookups.get(id)
    if (asking === undefined) {
      const lookUp = (): Promise<void> => this.#lookUp(name, constraints, otherwise)
      // Small views pass on only their own members, so a host behind them can be missing from a view that has room.
      const lookUpLate = (): Promise<void> => (directory.isRunning ? lookUp() : Promise.reject(otherwise))
      const found = membership.crowded ? lookUp() : this.#awaitAnnouncement(name, peer, otherwise).catch(lookUpLate)
      asking = found.finally(() => this.#lookups.delete(id))
      this.#lookups.set(id, asking)
    }
    return asking
  }

  /** An external host need not announce its agents. Assume that it has this one, and let it answer. */
  #addExternalRoute(name: string, peer: string): Promise<void> {
    const { router, claims } = this.#components
    if (!claims.mayHost(name, peer)) return Promise.reject(noAgentError(name, 1))
    if (router.group(name)?.targets.has(peer)) return Promise.reject(circuitOpenError(name))
    this.#addTemporaryRoute(name, peer, false)
    return Promise.resolve()
  }

  /** Adds a temporary route to a member that has withdrawn the agent. A draining node still serves addressed calls. */
  routeToUnlisted(name: string, peer: string): void {
    const { router, claims, membership, host } = this.#components
    if (peer === host.peer || router.group(name)?.targets.has(peer)) return
    if (membership.member(peer) !== undefined && claims.mayHost(name, peer)) this.#addTemporaryRoute(name, peer, true)
  }

  #addTemporaryRoute(name: string, peer: string, listed: boolean): void {
    const { router, clock } = this.#components
    router.add(name, peer, ANY_INSTANCE, undefined, listed)
    const supposed = { name, peer }
    this.#temporaryRoutes.add(supposed)
    clock.after(ROUTE_TTL_MS, () => {
      if (this.#temporaryRoutes.delete(supposed)) router.remove(name, peer, ANY_INSTANCE)
    })
  }

  /** Rechecks temporary routes after the access rules have changed. */
  review(): void {
    const { router, claims } = this.#components
    for (const supposed of this.#temporaryRoutes) {
      const { name, peer } = supposed
      if (!claims.mayHost(name, peer) && this.#temporaryRoutes.delete(supposed)) router.remove(name, peer, ANY_INSTANCE)
    }
  }

  /** The known instances. A node from the directory has one entry, without an instance. */
  members(name: string): { peer: string; instance: string | undefined }[] {
    return Array.from(this.#components.router.group(name)?.members() ?? [], ({ target, instance }) => ({
      peer: target.locality.peer,
      instance: instance === ANY_INSTANCE ? undefined : instance
    }))
  }

  /** The instances that a call to all of them goes to. A placed agent's lost instance is replaced, so it is left out. */
  recipients(name: string): { peer: string; instance: string | undefined }[] {
    return [...this.members(name), ...(this.placed.has(name) ? [] : this.absent.returning(name))]
  }

  /**
   * Waits until `recipients` is the whole list, and is not empty. Returns undefined if that holds already. Fails with
   * `ERR_NOT_JOINED`, with `ERR_LIMIT` if the view may lack instances, or as `resolve` does.
   */
  whenListed(
    { name, peer }: { name: string; peer?: string | undefined },
    bounds: WaitBounds
  ): Promise<void> | undefined {
    const { membership, host } = this.#components
    const found = (): Promise<void> | undefined => {
      if (peer === undefined && membership.crowded && !this.placed.has(name)) throw partialViewError(name)
      const listing = this.placed.has(name) ? undefined : this.absent.whenListed(name, peer, bounds)
      if (listing !== undefined) return listing.then(found)
      return this.recipients(name).length === 0 ? this.resolve(name, undefined, bounds) : undefined
    }
    const joining = peer === host.peer ? undefined : membership.whenJoined(bounds)
    return joining === undefined ? found() : joining.then(found)
  }

  /** Removes a directory result if the error shows that the agent or its node is gone. */
  failed({ instance, target }: Member, error: unknown): void {
    if (instance !== ANY_INSTANCE || wasThrown(error) || !isAbsence(error)) return
    const { router, directory, clock } = this.#components
    const { agent, locality } = target
    router.remove(agent, locality.peer, ANY_INSTANCE)
    this.#refused.set(`${locality.peer}/${agent}`, true, clock.monotonic() + NEGATIVE_TTL_MS)
    directory.forget(agent)
  }

  /** Waits for the name to appear in the membership view. */
  #awaitAnnouncement(name: string, wanted: string | undefined, otherwise: MeshError): Promise<void> {
    const { clock, membership, router, resolveTimeout } = this.#components
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    const timer = clock.after(resolveTimeout, () => reject(otherwise))
    const unsubscribe = membership.subscribe(() => {
      const hosts = router.group(name)?.targets
      if (wanted === undefined ? hosts !== undefined : hosts?.has(wanted)) resolve()
    })
    return promise.finally(() => {
      timer.cancel()
      unsubscribe()
    })
  }

  /** Resolves at the directory's first result, and collects a few more in the background. */
  #lookUp(name: string, constraints: RouteConstraints | undefined, otherwise: MeshError): Promise<void> {
    const found = Promise.withResolvers<void>()
    let count = 0
    const onResult = (): boolean => {
      found.resolve()
      return ++count >= MAX_RESULTS
    }
    void this.#queryDirectory(name, constraints, onResult).then((failure) => {
      // If the lookup has failed, the agent may well exist.
      if (failure === undefined || count > 0 || otherwise.code !== 'ERR_NO_RESPONDERS') found.reject(otherwise)
      else found.reject(propertyOf(failure, 'code') === 'ERR_OVERLOADED' ? failure : this.membership.notJoined())
    })
    return found.promise
  }

  /** `onResult` is called for each usable host, and ends the search by returning true. Resolves with the lookup's error, if any. */
  async #queryDirectory(
    name: string,
    constraints: RouteConstraints | undefined,
    onResult: () => boolean
  ): Promise<unknown> {
    const { directory, router, clock } = this.#components
    const queries = this.#queries.get(name) ?? { running: 0, endedAt: 0 }
    this.#queries.touch(name, queries)
    queries.running++
    try {
      for await (const peer of directory.find(name)) {
        if ((constraints?.peer ?? peer) !== peer || !this.#mayUse(name, peer)) continue
        if (!router.group(name)?.targets.has(peer)) this.#addTemporaryRoute(name, peer, true)
        if (router.reachable(name, clock.monotonic(), { ...constraints, peer }) && onResult()) break
      }
      return undefined
    } catch (error) {
      // The hosts found so far stay in the router.
      return error
    } finally {
      queries.running--
      queries.endedAt = clock.monotonic()
    }
  }

  #mayUse(name: string, peer: string): boolean {
    const { clock, claims } = this.#components
    return claims.mayHost(name, peer) && !this.#refused.get(`${peer}/${name}`, clock.monotonic())
  }
}

const ABSENCES = new Set<string | undefined>(['ERR_NO_RESPONDERS', 'ERR_PEER_UNREACHABLE', 'ERR_UNSUPPORTED'])

/** Includes links that failed to open because the peer is unreachable or lacks the protocol. */
function isAbsence(error: unknown): boolean {
  const { code, cause } = error as MeshError
  return ABSENCES.has(code === 'ERR_LINK_CLOSED' ? (cause as MeshError | undefined)?.code : code)
}
