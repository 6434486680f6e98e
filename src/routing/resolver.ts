import { MeshError, wasThrown } from '../../protocols/errors.ts'
import { bounded, type WaitBounds } from '../base/bounded-wait.ts'
import type { Clock, Host } from '../base/ports.ts'
import { ExpiringCache } from '../directory/cache.ts'
import type { Directory } from '../directory/types.ts'
import type { Membership } from '../membership/types.ts'
import { fits, type RouteConstraints } from './core/route-constraints.ts'
import type { Router } from './core/router.ts'
import type { Member } from './core/target-group.ts'
import { noAgentError } from './errors.ts'
import type { ForeignTable } from './foreign-hosts.ts'
import type { Claims } from './route-sync.ts'

export interface ResolverComponents {
  clock: Clock
  host: Host
  router: Router
  membership: Membership
  directory: Pick<Directory, 'find' | 'forget'>
  foreign: Pick<ForeignTable, 'at'>
  claims: Pick<Claims, 'mayHost'>
  /** How many hosts are said to have an agent of that name, and may not. */
  unbelieved: (name: string) => number
  /** ms. */
  resolveTimeout: number
  /** Somebody waits for room at a member that is called as much as it answers. */
  throttled: () => void
}

/** The instance of a member that the directory named: its host chooses. */
export const SOMEBODY = '*'
/** ms for which what the directory said is believed. A guess. */
const BELIEVED = 30_000
/** ms for which a host that has no such agent, or is not there, is not taken again. A guess: a restart takes as long. */
const REFUSED = 2_000
const MAX_REFUSED = 4_096
/** Hosts taken from one answer: one may be gone, more need not be known. */
const ENOUGH = 3

/**
 * What to do where the router knows nobody who may be called. With a full view nobody else has the name. Where news comes by way
 * of others it may be on its way, and beyond what a view has room for the directory is asked, once at a time for each name.
 */
export class Resolver {
  readonly #components: ResolverComponents
  readonly #asking = new Map<string, Promise<void>>()
  /** What was said of hosts, and is not forgotten yet. */
  readonly #supposed = new Set<{ name: string; peer: string }>()
  readonly #refused = new ExpiringCache<true>(MAX_REFUSED)

  constructor(components: ResolverComponents) {
    this.#components = components
  }

  /**
   * Resolves once the router knows somebody, and for a call of that type that there may be room; rejects with
   * `ERR_NO_RESPONDERS` or `ERR_CIRCUIT_OPEN`, and as `bounds` say.
   */
  resolve(name: string, type: string | undefined, constraints?: RouteConstraints, bounds?: WaitBounds): Promise<void> {
    const { router, clock } = this.#components
    // Whoever waits for room waits in the order of asking; that a wish's key has one owner only, that owner decides.
    if (type !== undefined && router.throttled(name, type, clock.monotonic(), constraints)) {
      this.#components.throttled()
      return this.#room(name, type, constraints, bounds)
    }
    return bounded(this.#found(name, constraints), clock, bounds)
  }

  /**
   * The same for a message, which must not lose its place: where it waits for room `found` is called when there is, and has to choose
   * at once. After a promise there might be less again, or another message in its place.
   */
  find(
    name: string,
    type: string,
    constraints: RouteConstraints | undefined,
    found: () => void,
    failed: (error: unknown) => void
  ): void {
    const { router, clock } = this.#components
    if (router.throttled(name, type, clock.monotonic(), constraints)) {
      this.#components.throttled()
      router.wait(name, type, constraints, found)
    } else this.#found(name, constraints).then(found, failed)
  }

  #found(name: string, constraints: RouteConstraints | undefined): Promise<void> {
    const { router, membership, foreign } = this.#components
    if (
      constraints?.peer !== undefined &&
      constraints.instance === undefined &&
      foreign.at(constraints.peer) !== undefined
    ) {
      return this.#suppose(name, constraints.peer)
    }
    const members = router.group(name)?.members() ?? []
    const known = [...members].some((member) => fits(member, constraints))
    const otherwise = known ? mayNotBeCalled(name) : noAgentError(name, this.#components.unbelieved(name))
    // The directory knows hosts, not instances; and a key does not leave its owner because that one is in trouble.
    const settled = constraints?.instance !== undefined || (known && constraints?.key !== undefined)
    if (settled || !membership.partial || (known && !membership.crowded)) return Promise.reject(otherwise)
    const key = `${constraints?.peer ?? ''}/${name}`
    let asking = this.#asking.get(key)
    if (asking === undefined) {
      const found = membership.crowded
        ? this.#ask(name, constraints?.peer, otherwise)
        : this.#hear(name, constraints?.peer, otherwise)
      asking = found.finally(() => this.#asking.delete(key))
      this.#asking.set(key, asking)
    }
    return asking
  }

  /** A host outside the mesh announces what it likes, and says itself whom it does not have. */
  #suppose(name: string, peer: string): Promise<void> {
    const { router, claims } = this.#components
    if (!claims.mayHost(name, peer)) return Promise.reject(noAgentError(name, 1))
    if (router.group(name)?.targets.has(peer)) return Promise.reject(mayNotBeCalled(name))
    router.add(name, peer, SOMEBODY, undefined, false)
    this.#believe(name, peer)
    return Promise.resolve()
  }

  /** For a while. */
  #believe(name: string, peer: string): void {
    const { router, clock } = this.#components
    const supposed = { name, peer }
    this.#supposed.add(supposed)
    clock.after(BELIEVED, () => {
      if (this.#supposed.delete(supposed)) router.remove(name, peer, SOMEBODY)
    })
  }

  /** Other names count than before. */
  review(): void {
    const { router, claims } = this.#components
    for (const supposed of this.#supposed) {
      const { name, peer } = supposed
      if (!claims.mayHost(name, peer) && this.#supposed.delete(supposed)) router.remove(name, peer, SOMEBODY)
    }
  }

  #room(
    name: string,
    type: string,
    constraints: RouteConstraints | undefined,
    bounds: WaitBounds | undefined
  ): Promise<void> {
    const { router, clock } = this.#components
    const { promise, resolve } = Promise.withResolvers<void>()
    const waiter = router.wait(name, type, constraints, resolve, true)
    if (waiter === undefined) resolve()
    return bounded(promise, clock, bounds).catch((error: unknown) => {
      waiter?.leave()
      throw error
    })
  }

  /** Those known now. A host that the directory named has one entry, and chooses its instance itself. */
  members(name: string): { peer: string; instance: string | undefined }[] {
    return Array.from(this.#components.router.group(name)?.members() ?? [], ({ target, instance }) => ({
      peer: target.place.peer,
      instance: instance === SOMEBODY ? undefined : instance
    }))
  }

  /** A call failed at the member: where it has no such agent, or is not there, the directory was wrong about it. */
  failed({ instance, target }: Member, error: unknown): void {
    if (instance !== SOMEBODY || wasThrown(error) || !isAbsence(error)) return
    const { router, directory, clock } = this.#components
    const { agent, place } = target
    router.remove(agent, place.peer, SOMEBODY)
    this.#refused.set(`${place.peer}/${agent}`, true, clock.monotonic() + REFUSED)
    directory.forget(agent, place.peer)
  }

  /** Settles once the view says that somebody has it. */
  #hear(name: string, wanted: string | undefined, otherwise: MeshError): Promise<void> {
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

  /** Settles with the first host found; looks for a few more meanwhile. */
  #ask(name: string, wanted: string | undefined, otherwise: MeshError): Promise<void> {
    const { clock, resolveTimeout } = this.#components
    const found = Promise.withResolvers<void>()
    const deadline = new AbortController()
    const timer = clock.after(resolveTimeout, () => deadline.abort(otherwise))
    void this.#look(name, wanted, deadline.signal, found.resolve)
      .catch(() => {})
      .finally(() => {
        timer.cancel()
        found.reject(otherwise)
      })
    return found.promise
  }

  async #look(name: string, wanted: string | undefined, signal: AbortSignal, found: () => void): Promise<void> {
    const { host, directory } = this.#components
    let count = 0
    for await (const { peer, addresses } of directory.find(name, { signal })) {
      if (peer === host.peer || (wanted !== undefined && peer !== wanted) || !this.#takes(name, peer)) continue
      host.learn(peer, addresses)
      found()
      if (++count >= ENOUGH) return
    }
  }

  /** False where the host is known to be no use now. */
  #takes(name: string, peer: string): boolean {
    const { clock, router, claims } = this.#components
    const now = clock.monotonic()
    if (!claims.mayHost(name, peer)) return false
    if (this.#refused.get(`${peer}/${name}`, now)) return false
    const target = router.group(name)?.targets.get(peer)
    if (target !== undefined) return target.circuit?.admits(now) !== false
    router.add(name, peer, SOMEBODY)
    this.#believe(name, peer)
    return true
  }
}

function mayNotBeCalled(name: string): MeshError {
  return new MeshError('ERR_CIRCUIT_OPEN', `nobody named ${name} may be called now`, { details: { agent: name } })
}

const ABSENCES = new Set<string | undefined>(['ERR_NO_RESPONDERS', 'ERR_PEER_UNREACHABLE', 'ERR_UNSUPPORTED'])

/** Also where the link was never opened because its peer was not there, or is no node of ours. */
function isAbsence(error: unknown): boolean {
  const { code, cause } = error as MeshError
  return ABSENCES.has(code === 'ERR_LINK_CLOSED' ? (cause as MeshError | undefined)?.code : code)
}
