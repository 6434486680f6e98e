/** Tracks remote subscriptions by following the membership view. */

import { isAway } from '../../links/core/peer-state.ts'
import type { Reconnections } from '../../links/resumption/reconnections.ts'
import type { Departure, Member } from '../../membership/core/types.ts'
import type { Membership, Pinning } from '../../membership/types.ts'
import type { SteadyClock } from '../common/steady-clock.ts'
import type { TopicAuthorizer } from '../common/topic-authorizer.ts'
import {
  type InterestEntry,
  InterestTable,
  type PeerInterest,
  type QueueInterest,
  readChannels,
  readInterest,
  readQueueInterest
} from '../core/interest.ts'
import { type AnnouncedVacancy, readVacancies } from '../core/queue-vacancies.ts'
import { isWitnessed } from '../core/witness.ts'

export const SUBSCRIPTION_PREFIX = 'subscription/'
export const CHANNELS_KEY = 'subscription-channels'
/** Lists the queue groups that collect publications while they have no member. */
export const VACANCIES_KEY = 'queue-vacancies'

/** Announcements that arrive within this time of a new connection may be older than the connection. */
const EXCHANGE_MS = 10_000

/** Changes of the peers and of their announcements. */
export interface PeerListener {
  /** Called last after each change of membership or of the access rules. */
  changed?(): void
  /** A member is joining the view. Its announcements follow. */
  joining?(peer: string, incarnation: number): void
  /** A member joined the view. `began` is its start time in wall-clock ms. */
  up?(peer: string, began: number): void
  /** A member is leaving the view, and `down` follows. `failed` is false after a graceful stop. */
  leaving?(peer: string, incarnation: number, failed: boolean): void
  /** `mayReturn` is true if the peer may only be cut off. */
  down?(peer: string, mayReturn: boolean, reason: Departure, witnessed: boolean): void
  /** `isAbsent` has changed for the peer. */
  absence?(peer: string): void
  /** An unreachable peer has lost the right to one of its subscriptions. */
  forbidden?(peer: string): void
  /** A peer that has left the view is no longer awaited. `failed` is false after a graceful stop. */
  gone?(peer: string, failed: boolean): void
  /** A peer with at-least-once subscriptions was declared dead. */
  away?(peer: string): void
  /** A peer returned with the same incarnation. */
  back?(peer: string): void
  /** A peer has a new incarnation, which must not receive earlier publications. */
  newIncarnation?(peer: string): void
  /** A peer announced an at-least-once subscription. `first` is true if it had none before. */
  wanted?(peer: string, number: number, first: boolean): void
  /** A peer has no at-least-once subscriptions left. */
  unwanted?(peer: string): void
  /** A peer announced a member of a queue group under `key`, or withdrew the announcement under that key. */
  queueMember?(peer: string, key: string, member: QueueInterest | undefined): void
  queueVacancy?(peer: string, vacancy: AnnouncedVacancy): void
  /** A peer announced more patterns than this node accepts. */
  tooMany?(peer: string): void
}

/**
 * A reconnecting peer is *absent* once it has been declared dead or its link is overdue. It keeps its subscriptions until
 * it is gone, but does not count as a subscriber.
 */
export class InterestView {
  /** At-most-once subscriptions. */
  readonly table: InterestTable
  /** At-least-once subscriptions. Those of a possibly partitioned peer stay until `forgetReliable`. */
  readonly reliable: InterestTable
  readonly #membership: Membership & Pinning
  readonly #admission: Pick<TopicAuthorizer, 'reads' | 'mayRead'>
  /** When each live peer joined the view, in steady time. */
  readonly #peers = new Map<string, number>()
  readonly #clock: SteadyClock
  /** The incarnation of each peer in `reliable`. */
  readonly #incarnations = new Map<string, number>()
  readonly #absent = new Set<string>()
  /** The patterns that the access rules have allowed, by peer and entry key. It includes queue members. */
  readonly #allowed = new Map<string, Map<string, string>>()
  readonly #reconnections: Reconnections | undefined
  #partial: boolean
  /** Set while some node's view is crowded. */
  isMeshCrowded = false
  #listeners: readonly PeerListener[] = []
  readonly #unsubscribe: () => void
  readonly #unwatch: (() => void) | undefined

  constructor(
    membership: Membership & Pinning,
    clock: SteadyClock,
    patternsPerPeer: number,
    admission: Pick<TopicAuthorizer, 'reads' | 'mayRead' | 'onChange'>,
    reconnections?: Reconnections
  ) {
    this.#reconnections = reconnections
    this.#unwatch = reconnections?.onChange(({ peer, state }) => {
      if (isAway(state) || !this.isAbsent(peer)) return
      this.#endAbsence(peer)
      this.#notify((listener) => listener.changed?.())
    })
    this.#clock = clock
    this.#admission = admission
    this.table = new InterestTable(patternsPerPeer)
    this.reliable = new InterestTable(patternsPerPeer)
    this.#membership = membership
    this.#partial = membership.partial
    // It subscribes before the ways do, so that an old incarnation's link is discarded before they use the peer.
    this.#unsubscribe = membership.subscribe((event) => {
      if (event.kind === 'member-up') this.#up(event.member)
      else if (event.kind === 'member-down') this.#down(event.member, event.reason)
      else if (event.kind === 'entry') {
        if (!this.#entry(event.member.record.peer, event.entry.key, event.entry.value)) return
      } else return
      this.#notify((listener) => listener.changed?.())
    })
    admission.onChange(() => this.#review())
  }

  /** Reports the current members, and then each change, to the listeners in the given order. */
  start(listeners: readonly PeerListener[]): void {
    this.#listeners = listeners
    for (const member of this.#membership.members()) this.#up(member)
  }

  #notify(call: (listener: PeerListener) => void): void {
    for (const listener of this.#listeners) call(listener)
  }

  /** Rechecks all announcements after the access rules change. */
  #review(): void {
    const forbidden = [...this.#allowed.keys()].filter(
      (peer) => isAway(this.#reconnections?.stateOf(peer) ?? 'up') && this.#disallow(peer)
    )
    for (const peer of this.#absent) {
      for (const table of [this.table, this.reliable])
        table.restrict(peer, (pattern) => this.#admission.reads(peer, pattern))
      if (!this.reliable.has(peer)) this.#notify((listener) => listener.unwanted?.(peer))
    }
    for (const { record, entries } of this.#membership.members()) {
      for (const { key, value } of entries.values()) this.#entry(record.peer, key, value)
    }
    for (const peer of forbidden) this.#notify((listener) => listener.forbidden?.(peer))
    this.#notify((listener) => listener.changed?.())
  }

  /** Forgets the peer's patterns that the rules no longer allow. Returns whether it had any. */
  #disallow(peer: string): boolean {
    const patterns = this.#allowed.get(peer)!
    const { size } = patterns
    for (const [key, pattern] of patterns) if (!this.#admission.mayRead(peer, pattern)) patterns.delete(key)
    return patterns.size < size
  }

  /** The number of live peers. */
  get members(): number {
    return this.#peers.size
  }

  /** The members that joined the view last. */
  newest(count: number): string[] {
    return [...this.#peers.keys()].slice(-count)
  }

  /** Whether the peer is in the view. */
  knows(peer: string): boolean {
    return this.#peers.has(peer)
  }

  get hasAbsent(): boolean {
    return this.#absent.size > 0
  }

  readonly isAbsent = (peer: string): boolean => this.#absent.has(peer)

  /** The peer's link has waited for the failure timeout. Other nodes may still vouch for the peer. */
  overdue(peer: string): void {
    if (!this.knows(peer) || this.isAbsent(peer)) return
    this.#absent.add(peer)
    this.#absenceChanged(peer)
  }

  #endAbsence(peer: string): void {
    this.#absent.delete(peer)
    if (!this.knows(peer)) this.#gone(peer, true)
    this.#absenceChanged(peer)
  }

  #absenceChanged(peer: string): void {
    this.table.generation++
    this.#notify((listener) => listener.absence?.(peer))
  }

  #gone(peer: string, failed: boolean): void {
    this.#allowed.delete(peer)
    this.table.removePeer(peer)
    this.#notify((listener) => listener.gone?.(peer, failed))
  }

  /** Whether the peer has this node in its view. Undefined unless the two are connected. */
  isKnownTo(peer: string): boolean | undefined {
    return this.#membership.hasExchanged(peer) ? this.#membership.versionAt(peer) !== undefined : undefined
  }

  /**
   * Whether a subscription between this node and the peer, created at that steady time, may have been ready before
   * the publisher heard of it. `ready` waits only for the members that are connected.
   */
  learnsLate(peer: string, created: number): boolean {
    if (peer === this.#membership.self.peer) return false
    if (this.isMeshCrowded || this.#membership.partial) return true
    const connectedAt = this.#clock.now() - this.#membership.connectedFor(peer)
    return Math.floor(Math.max(connectedAt, this.#peers.get(peer) ?? Number.POSITIVE_INFINITY)) > created
  }

  /** Like `learnsLate`, for an announcement of unknown age that arrives now. */
  mayBeLate(peer: string): boolean {
    return this.learnsLate(peer, this.#clock.now() - EXCHANGE_MS)
  }

  /** Returns undefined for an unknown peer. */
  incarnationOf(peer: string): number | undefined {
    return this.#membership.member(peer)?.record.incarnation
  }

  /** Increases whenever a route may have changed. */
  get generation(): number {
    if (this.#membership.partial !== this.#partial) {
      this.#partial = this.#membership.partial
      this.table.generation++
    }
    return this.table.generation
  }

  get partial(): boolean {
    return this.#membership.partial
  }

  #up(member: Member): void {
    const { peer, incarnation } = member.record
    if (peer === this.#membership.self.peer) return
    // The links have already ended the absence of a peer that returns with a new incarnation.
    const isResuming = this.isAbsent(peer)
    // A resuming peer's announcements stay while they arrive again, with tombstones for those that it has withdrawn.
    if (!isResuming) this.table.removePeer(peer)
    if (isResuming || this.#incarnations.get(peer) === incarnation) this.#notify((listener) => listener.back?.(peer))
    else {
      this.forgetReliable(peer)
      this.#notify((listener) => listener.newIncarnation?.(peer))
    }
    this.#incarnations.set(peer, incarnation)
    this.reliable.generation++
    this.#peers.set(peer, this.#clock.now())
    this.#notify((listener) => listener.joining?.(peer, incarnation))
    for (const entry of member.entries.values()) this.#entry(peer, entry.key, entry.value)
    this.#notify((listener) => listener.up?.(peer, incarnation))
  }

  #down(member: Member, reason: Departure): void {
    const { peer, incarnation } = member.record
    const mayReturn = reason === 'dead' || reason === 'evicted'
    const wasAbsent = this.#absent.delete(peer)
    if (reason === 'dead' && this.#reconnections?.isReconnecting(peer)) this.#absent.add(peer)
    this.#peers.delete(peer)
    this.#notify((listener) => listener.leaving?.(peer, incarnation, reason !== 'left'))
    this.reliable.generation++
    if (!this.isAbsent(peer)) this.#gone(peer, reason !== 'left')
    this.#notify((listener) => listener.down?.(peer, mayReturn, reason, isWitnessed(member, reason)))
    if (mayReturn && this.reliable.has(peer)) this.#notify((listener) => listener.away?.(peer))
    else this.forgetReliable(peer)
    if (wasAbsent !== this.isAbsent(peer)) this.#absenceChanged(peer)
  }

  /** The live peers with an at-least-once subscription to the topic. */
  reliableOf(topic: string): PeerInterest[] {
    return this.reliable.match(topic).filter(({ peer }) => this.#peers.has(peer) && !this.isAbsent(peer))
  }

  /** Drops the peer's at-least-once subscriptions after it restarts or its retention expires. */
  forgetReliable(peer: string): void {
    this.#incarnations.delete(peer)
    this.reliable.removePeer(peer)
    this.#notify((listener) => listener.unwanted?.(peer))
  }

  #entry(peer: string, key: string, value: unknown): boolean {
    if (peer === this.#membership.self.peer) return false
    if (key === CHANNELS_KEY) this.table.setChannels(peer, readChannels(value))
    else if (key === VACANCIES_KEY) {
      // Every node repeats the vacancies that it knows, so a peer without the right has done nothing wrong.
      for (const vacancy of readVacancies(value))
        if (this.#admission.mayRead(peer, vacancy[1]))
          this.#notify((listener) => listener.queueVacancy?.(peer, vacancy))
    } else if (!key.startsWith(SUBSCRIPTION_PREFIX)) return false
    else {
      const member = readQueueInterest(value)
      const entry = member === undefined ? readInterest(value) : undefined
      const pattern = (member ?? entry)?.pattern
      const allowed = pattern !== undefined && this.#admission.reads(peer, pattern)
      if (allowed) this.#allowed.set(peer, (this.#allowed.get(peer) ?? new Map()).set(key, pattern))
      else this.#allowed.get(peer)?.delete(key)
      this.#notify((listener) => listener.queueMember?.(peer, key, allowed ? member : undefined))
      this.#want(peer, key, allowed ? entry : undefined)
    }
    return true
  }

  #want(peer: string, key: string, entry: InterestEntry | undefined): void {
    const wanted = this.reliable.has(peer)
    const reliable = entry?.delivery === 'at-least-once'
    const taken = this.table.set(peer, key, reliable ? undefined : entry)
    if (!this.reliable.set(peer, key, reliable ? entry : undefined) || !taken)
      this.#notify((listener) => listener.tooMany?.(peer))
    if (reliable && this.reliable.has(peer)) this.#notify((listener) => listener.wanted?.(peer, numberOf(key), !wanted))
    else if (wanted && !this.reliable.has(peer)) this.#notify((listener) => listener.unwanted?.(peer))
  }

  stop(): void {
    this.#unsubscribe()
    this.#unwatch?.()
  }
}

/** Returns the announcement number in `key`, starting at 1, or 0 if it has none. */
export function numberOf(key: string): number {
  const serial = Number.parseInt(key.slice(SUBSCRIPTION_PREFIX.length), 36)
  return Number.isSafeInteger(serial) ? serial + 1 : 0
}
