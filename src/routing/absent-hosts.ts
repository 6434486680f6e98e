/** Remembers the instances on absent hosts, so that calls can wait for them and calls to all instances include them. */

import type { Operation } from '../../protocols/jobs/messages.ts'
import { AWAY_PREFIX, type AwayEntry, MAX_AWAY_INSTANCES } from '../../protocols/overlay/absent-hosts.ts'
import { affinity, hashText, memberHash } from '../base/core/hash.ts'
import { afterStall, type WaitBounds } from '../base/deadline.ts'
import type { Timer } from '../base/ports.ts'
import { isAway } from '../links/core/peer-state.ts'
import type { PeerChange } from '../links/resumption/reconnections.ts'
import type { MembershipEvent } from '../membership/core/types.ts'
import type { AwayRecord } from '../membership/holder-store.ts'
import { AbsenceReports, type AbsenceReportsComponents } from './absence-reports.ts'
import { mayHandle } from './core/candidates.ts'
import { fits, only, type RouteConstraints } from './core/route-constraints.ts'
import type { Route, Router } from './core/router.ts'
import { ANY_INSTANCE, type Member } from './core/target-group.ts'
import { reconnectingError, unlistedHostsError } from './errors.ts'
import type { AgentChange } from './events.ts'
import { HostWaiters } from './host-waiters.ts'

export interface AbsentHostsComponents extends AbsenceReportsComponents {
  readonly self: string
  readonly router: Pick<Router, 'group' | 'handles'>
  /** The ms that a host has after its return to announce its agents again. */
  readonly announceTimeout: number
}

interface LostInstance extends Pick<Member, 'instance' | 'operations'> {
  readonly peer: string
}

export type NamedInstance = Pick<LostInstance, 'instance' | 'operations'> & { readonly name: string }

interface AbsentHost {
  /** The instances of each name that the router has lost. */
  readonly agents: Map<string, Map<string, LostInstance>>
  /** Set if this node knows the host only from a report that had no room for its agents. */
  readonly isUnlisted?: boolean
  /** Starts when an awaited host returns. For any other host, it starts at the host's death. */
  expiry?: Timer
}

export class AbsentHosts {
  readonly #components: AbsentHostsComponents
  readonly #hosts = new Map<string, AbsentHost>()
  /** Dead members that no call waits for: this node is draining, or has never had a link with them, as in a sparse overlay. */
  readonly #unawaited = new Map<string, AbsentHost>()
  readonly #waiters: HostWaiters
  readonly #reports: AbsenceReports
  readonly #unsubscribe: () => void
  #isCheckDue = false

  constructor(components: AbsentHostsComponents) {
    this.#components = components
    this.#waiters = new HostWaiters(components.clock)
    this.#reports = new AbsenceReports(components)
    components.reconnections.onChange((change) => this.#peerChanged(change))
    this.#unsubscribe = components.membership.subscribe((event) => this.#memberChanged(event))
  }

  #memberChanged(event: MembershipEvent): void {
    const { peer, incarnation } = event.member.record
    this.#reports.track(event)
    if (event.kind === 'entry') {
      if (this.#unawaited.has(peer)) this.#drop(peer, [this.#unawaited])
      const { key } = event.entry
      if (key.startsWith(AWAY_PREFIX)) this.#reportChanged(key.slice(AWAY_PREFIX.length))
      return
    }
    if (event.kind === 'member-down' && event.reason === 'dead') {
      this.#reports.witness(event.member)
      // The router reports the host's agents first.
      queueMicrotask(() => this.#reportChanged(peer))
    }
    const report = this.#reports.get(peer)
    if (event.kind === 'member-up' && report?.source === 'adopted') {
      if (report.incarnation === incarnation) this.#peerChanged({ peer, state: 'up' })
      else this.#drop(peer)
    }
    this.#checkSoon()
  }

  /** Adopts the members' report about a host, or drops the host once the last of them has deleted it. */
  #reportChanged(peer: string): void {
    const { membership } = this.#components
    const awaitsReport = this.#reports.get(peer) === undefined && this.#reports.reliesOnOthers(peer)
    if (!awaitsReport && (this.#hosts.has(peer) || this.#unawaited.has(peer))) {
      const isHearsay = this.#reports.get(peer)?.source === 'adopted' && membership.member(peer)?.state !== 'alive'
      if (isHearsay && !this.#reports.isAnnouncedElsewhere(peer)) this.#drop(peer)
    } else this.#adopt(peer)
  }

  /** The reports about the hosts that are still expected, for the next process of this node. */
  records(): AwayRecord[] {
    return [...this.#reports.all()].flatMap(([peer, { name, incarnation, until, isAwaited }]): AwayRecord[] => {
      const host = this.#hostOf(peer)
      return host === undefined ? [] : [[peer, { name, incarnation, until, isAwaited, ...missingOn(host) }]]
    })
  }

  /** Call it before membership starts. */
  restore(records: readonly AwayRecord[]): void {
    for (const [peer, report] of records) this.#adopt(peer, report)
  }

  #adopt(peer: string, stored?: AwayEntry): void {
    const { clock } = this.#components
    const report = this.#reports.adopt(peer, stored)
    if (report === undefined) return
    this.#drop(peer)
    const expiry = clock.after(report.until - clock.now(), () => this.#drop(peer))
    const host: AbsentHost = { agents: new Map(), isUnlisted: report.instances === undefined, expiry }
    for (const [name, instance, types] of report.instances ?? [])
      add(host, name, { peer, instance, operations: types && new Set(types) })
    const hosts = report.isAwaited ? this.#hosts : this.#unawaited
    hosts.set(peer, host)
  }

  #drop(peer: string, tables = [this.#hosts, this.#unawaited]): void {
    for (const hosts of tables) {
      hosts.get(peer)?.expiry?.cancel()
      hosts.delete(peer)
    }
    this.#checkSoon()
  }

  #peerChanged({ peer, state }: Pick<PeerChange, 'peer' | 'state'>): void {
    if (state === 'overdue') return
    const { clock, reconnections, announceTimeout } = this.#components
    const host = this.#hosts.get(peer)
    const awayAt = (): number => (isAway(reconnections.stateOf(peer)) ? clock.monotonic() : Number.NEGATIVE_INFINITY)
    host?.expiry?.cancel()
    if (state === 'gone' && host !== undefined && reconnections.isGivenUp(peer)) this.#unawaited.set(peer, host)
    if (state === 'gone') {
      this.#hosts.delete(peer)
      // After a long sleep, the other nodes know better whether the host may return.
      this.#reportChanged(peer)
    } else if (state === 'up' && host !== undefined)
      host.expiry = afterStall(clock, announceTimeout, awayAt, () => this.#drop(peer, [this.#hosts]))
    this.#checkSoon()
  }

  agentChanged({ kind, name, instance, peer }: AgentChange, operations?: Member['operations']): void {
    if (kind === 'agent-up') {
      this.#hosts.get(peer)?.agents.get(name)?.delete(instance)
      if (!this.isEmpty) this.#checkSoon()
    }
    const hosts = kind === 'agent-down' ? this.#tableFor(peer) : undefined
    if (hosts === undefined) return
    const { clock, resumeTimeout, announceTimeout } = this.#components
    const host: AbsentHost = hosts.get(peer) ?? { agents: new Map() }
    // The nodes that had a link with the host report it soon, unless they have found that its process has ended.
    const keep = this.#reports.reliesOnOthers(peer) ? announceTimeout : resumeTimeout
    if (hosts === this.#unawaited) host.expiry ??= clock.after(keep, () => this.#drop(peer, [hosts]))
    add(host, name, { peer, instance, operations })
    hosts.set(peer, host)
  }

  /** Undefined unless the peer's agents may return. */
  #tableFor(peer: string): Map<string, AbsentHost> | undefined {
    const { reconnections, membership } = this.#components
    if (reconnections.isReconnecting(peer)) return this.#hosts
    const mayReturn = reconnections.stateOf(peer) !== 'gone' || reconnections.isGivenUp(peer)
    return mayReturn && membership.member(peer)?.state === 'dead' ? this.#unawaited : undefined
  }

  /** A host may announce thousands of agents at once. */
  #checkSoon(): void {
    if (this.#isCheckDue) return
    this.#isCheckDue = true
    queueMicrotask(() => {
      this.#isCheckDue = false
      this.#reports.update((peer) => this.#hostOf(peer), missingOn)
      this.#waiters.checkAll()
    })
  }

  #hostOf(peer: string): AbsentHost | undefined {
    return this.#hosts.get(peer) ?? this.#unawaited.get(peer)
  }

  get isEmpty(): boolean {
    return this.#hosts.size + this.#components.reconnections.size === 0
  }

  /** The reconnecting hosts with a matching instance. Empty if another host has one, unless the call `needsLost`. */
  awaited(name: string, constraints: RouteConstraints | undefined, operation?: Operation): string[] {
    const { router, reconnections } = this.#components
    if (this.isEmpty) return []
    const needed = operation === undefined ? [] : this.#needed({ name, operation }, constraints)
    if (needed.length > 0) return peersOf(needed)
    const group = router.group(name)
    const members = (group && constraints && only(group, constraints))?.members ?? group?.members() ?? []
    const peers: string[] = []
    for (const member of members) {
      if (!fits(member, constraints)) continue
      if (!reconnections.isReconnecting(member.target.locality.peer)) return []
      peers.push(member.target.locality.peer)
    }
    return [...peers, ...peersOf(this.lost(name, constraints))]
  }

  /** Keeps the `awaited` hosts being dialled, and returns whether there are any. A waiting call repeats it. */
  seek(name: string, constraints?: RouteConstraints, operation?: Operation): boolean {
    const peers = this.awaited(name, constraints, operation)
    for (const peer of peers) this.#components.reconnections.hasten(peer)
    return peers.length > 0
  }

  /** Whether all hosts of the agent are away or only just back, as in this node's own outage. */
  isCutOff(name: string): boolean {
    const { router, reconnections } = this.#components
    return (
      this.seek(name) ||
      router
        .group(name)
        ?.targets.keys()
        .every((peer) => reconnections.canResume(peer) && !reconnections.isSteady(peer)) === true
    )
  }

  /** Whether the instances in the router are the wrong ones, because only a lost one handles the operation or owns the key. */
  needsLost(route: Route, constraints: RouteConstraints | undefined): boolean {
    return this.#hosts.size > 0 && this.#needed(route, constraints).length > 0
  }

  #needed(route: Route, constraints: RouteConstraints | undefined): LostInstance[] {
    const { router, clock, self } = this.#components
    const { name, operation } = route
    const now = clock.monotonic()
    const handles = ({ operations }: Pick<Member, 'operations'>): boolean =>
      mayHandle({ operations, lacks: undefined }, operation, now)
    if (!router.handles(route, now, constraints)) return this.lost(name, constraints).filter(handles)
    const { key, peer, instance } = constraints ?? {}
    const group = router.group(name)
    // A local instance takes over the keys, because this node cannot tell its own outage from the loss of all its peers.
    if (key === undefined || (peer ?? instance) !== undefined || group?.targets.has(self)) return []
    const score = (hash: number): number => affinity(hashText(key), hash)
    const owner = group?.owner(key, handles)
    if (owner === undefined) return []
    return this.#keyHolders(name).filter(
      (lost) => handles(lost) && score(memberHash(lost.peer, lost.instance)) > score(owner.hash)
    )
  }

  /**
   * The lost instances that keep their keys, because hosts return one by one from a shared outage.
   * Empty if another host is steady, which shows that the outage is not this node's.
   */
  #keyHolders(name: string): LostInstance[] {
    const { router, reconnections, self } = this.#components
    const isSteady = (peer: string): boolean =>
      peer === self ? !reconnections.isIsolated : reconnections.isSteady(peer)
    return router.group(name)?.targets.keys().some(isSteady) ? [] : this.#unrouted(name, this.lost(name))
  }

  /** The instances that are missing from the router, but may return. */
  returning(name: string): LostInstance[] {
    const unawaited = this.#unawaited.values().flatMap(({ agents }) => agents.get(name)?.values() ?? [])
    return this.#unrouted(name, [...this.lost(name), ...unawaited.filter(({ peer }) => this.#mayReturn(peer))])
  }

  #mayReturn(peer: string): boolean {
    const member = this.#components.membership.member(peer)
    if (this.#reports.get(peer)?.source === 'adopted') return true
    return member !== undefined && member.state !== 'left' && member.isLongGone !== true
  }

  /** The hosts that may return with a matching instance, or with unknown instances. Like `seek`, it keeps them being dialled. */
  seekAll(matches: (lost: NamedInstance) => boolean): string[] {
    const hosts = [...this.#hosts, ...this.#unawaited.entries().filter(([peer]) => this.#mayReturn(peer))]
    const peers = hosts.flatMap(([peer, host]) => (host.isUnlisted || instancesOf(host).some(matches) ? peer : []))
    for (const peer of peers) this.#components.reconnections.hasten(peer)
    return peers
  }

  /**
   * Returns undefined if `returning` is complete, on `peer` if that is given. Otherwise it waits until the hosts with
   * unknown instances are back or gone, and rejects with `ERR_NO_RESPONDERS` at the timeout.
   */
  whenListed(name: string, peer: string | undefined, bounds: WaitBounds): Promise<void> | undefined {
    const unlisted = (): string[] =>
      [...this.#hosts, ...this.#unawaited].flatMap(([at, host]) => (host.isUnlisted && (peer ?? at) === at ? at : []))
    const peers = unlisted()
    if (peers.length === 0) return undefined
    const error = unlistedHostsError(name, peers, this.describe(peers))
    return this.#waiters.wait(
      `unlisted ${peer}`,
      () => unlisted().length > 0,
      bounds,
      () => error
    )
  }

  /** Names nodes in an error message. */
  describe(peers: readonly string[]): string {
    const names = peers.map((peer) => {
      const name = this.#components.membership.member(peer)?.record.name ?? this.#reports.get(peer)?.name
      return name === undefined ? `node ${peer}` : `node "${name}" (${peer})`
    })
    return names.join(', ')
  }

  /** Leaves out the instances that a directory result stands for. */
  #unrouted(name: string, instances: LostInstance[]): LostInstance[] {
    const group = this.#components.router.group(name)
    return instances.filter(({ peer }) => group?.member(peer, ANY_INSTANCE) === undefined)
  }

  /** The matching instances on reconnecting hosts that the router has lost. */
  lost(name: string, { peer, instance }: RouteConstraints = {}): LostInstance[] {
    const lost = this.#hosts.values().flatMap(({ agents }) => agents.get(name)?.values() ?? [])
    return [...lost].filter((one) => (peer ?? one.peer) === one.peer && (instance ?? one.instance) === one.instance)
  }

  /** A matching agent that has left the router, and whose hosts are `awaited`. */
  find(matches: (name: string) => boolean): string | undefined {
    const names = this.#hosts.values().flatMap(({ agents }) => agents.keys())
    return names.find((name) => matches(name) && this.awaited(name, undefined).length > 0)
  }

  /** Resolves once no host is `awaited`. Rejects with `ERR_NO_RESPONDERS` at the timeout. */
  wait(
    name: string,
    constraints: RouteConstraints | undefined,
    bounds: WaitBounds,
    operation?: Operation
  ): Promise<void> {
    const mustWait = (): boolean => this.seek(name, constraints, operation)
    // Calls with different keys share a queue if they wait for the same hosts.
    const hosts = this.awaited(name, constraints, operation).sort()
    const key = JSON.stringify([name, constraints?.peer, constraints?.instance, operation?.id, hosts])
    return this.#waiters.wait(key, mustWait, bounds, () => reconnectingError(name))
  }

  stop(): void {
    this.#unsubscribe()
    for (const { expiry } of [...this.#hosts.values(), ...this.#unawaited.values()]) expiry?.cancel()
    this.#waiters.stop()
  }
}

function add({ agents }: AbsentHost, name: string, lost: LostInstance): void {
  agents.set(name, (agents.get(name) ?? new Map()).set(lost.instance, lost))
}

function instancesOf({ agents }: AbsentHost): IteratorObject<NamedInstance> {
  return agents.entries().flatMap(([name, instances]) => instances.values().map((lost) => ({ ...lost, name })))
}

function missingOn(host: AbsentHost): Pick<AwayEntry, 'instances'> {
  const instances = instancesOf(host)
    .take(MAX_AWAY_INSTANCES + 1)
    .map(({ name, instance, operations }) => [name, instance, operations && [...operations]] as const)
    .toArray()
  return { instances: host.isUnlisted || instances.length > MAX_AWAY_INSTANCES ? undefined : instances }
}

function peersOf(instances: readonly LostInstance[]): string[] {
  return [...new Set(instances.map(({ peer }) => peer))]
}
