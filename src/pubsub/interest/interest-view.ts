/** Tracks remote subscriptions by following the membership view. */

import { isAway } from '../../links/core/peer-state.ts'
import type { Reconnections } from '../../links/resumption/reconnections.ts'
import type { Departure, Member } from '../../membership/core/types.ts'
import type { Membership, Pinning } from '../../membership/types.ts'
import type { SteadyClock } from '../common/steady-clock.ts'
import type { TopicAuthorizer } from '../common/topic-authorizer.ts'
import {
  type ClosedSubscription,
  type CursorDeletion,
  type CursorInterest,
  InterestTable,
  type QueueInterest,
  readChannels,
  readClosedSubscriptions,
  readCursorDeletion,
  readCursorInterest,
  readInterest,
  readQueueInterest
} from '../core/interest.ts'
import { type AnnouncedVacancy, readVacancies } from '../core/queue-vacancies.ts'
import { isWitnessed } from '../core/witness.ts'

export const SUBSCRIPTION_PREFIX = 'subscription/'
/** Followed by the id of an at-least-once subscription. */
export const CURSOR_PREFIX = `${SUBSCRIPTION_PREFIX}#`
export const CHANNELS_KEY = 'subscription-channels'
/** Lists the queue groups that collect publications while they have no member. */
export const VACANCIES_KEY = 'queue-vacancies'

/** Lists the durable subscriptions that are closed, for the publishers that start meanwhile. */
export const CLOSED_KEY = 'closed-subscriptions'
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
  /** `mayReturn` is true if the peer may only be cut off. It is `witnessed` if this node was in contact until its end. */
  down?(peer: string, mayReturn: boolean, witnessed: boolean): void
  /** `isAbsent` has changed for the peer. */
  absence?(peer: string): void
  /** An unreachable peer has lost the right to one of its subscriptions. */
  forbidden?(peer: string): void
  /** The access rules have changed. */
  rulesChanged?(): void
  /** A peer that has left the view is no longer awaited. `failed` is false after a graceful stop. */
  gone?(peer: string, failed: boolean): void
  /** A peer has a new incarnation, which must not receive earlier publications. */
  newIncarnation?(peer: string): void
  /** A peer announced an at-least-once subscription, or withdrew the one with this id. */
  cursor?(peer: string, id: number, interest: CursorInterest | undefined): void
  closedSubscription?(subscription: ClosedSubscription): void
  cursorDeleted?(peer: string, deletion: CursorDeletion): void
  /** A peer announced a member of a queue group under `key`, or withdrew the announcement under that key. */
  queueMember?(peer: string, key: string, member: QueueInterest | undefined): void
  queueVacancy?(peer: string, vacancy: AnnouncedVacancy): void
}

/**
 * A reconnecting peer is *absent* once it has been declared dead or its link is overdue. It keeps its subscriptions until
 * it is gone, but does not count as a subscriber.
 */
export class InterestView {
  /** At-most-once subscriptions. */
  readonly table = new InterestTable()
  readonly #membership: Membership & Pinning
  readonly #admission: Pick<TopicAuthorizer, 'reads' | 'mayRead'>
  /** When each live peer joined the view, in steady time. */
  readonly #peers = new Map<string, number>()
  readonly #clock: SteadyClock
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
    for (const peer of this.#absent) this.table.restrict(peer, (pattern) => this.#admission.reads(peer, pattern))
    for (const { record, entries } of this.#membership.members()) {
      for (const { key, value } of entries.values()) this.#entry(record.peer, key, value)
    }
    for (const peer of forbidden) this.#notify((listener) => listener.forbidden?.(peer))
    this.#notify((listener) => listener.rulesChanged?.())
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
    if (!isResuming) {
      this.#allowed.delete(peer)
      this.table.removePeer(peer)
      this.#notify((listener) => listener.newIncarnation?.(peer))
    }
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
    if (!this.isAbsent(peer)) this.#gone(peer, reason !== 'left')
    this.#notify((listener) => listener.down?.(peer, mayReturn, isWitnessed(member, reason)))
    if (wasAbsent !== this.isAbsent(peer)) this.#absenceChanged(peer)
  }

  #entry(peer: string, key: string, value: unknown): boolean {
    if (peer === this.#membership.self.peer) return false
    if (key === CHANNELS_KEY) this.table.setChannels(peer, readChannels(value))
    else if (key === VACANCIES_KEY) {
      // Every node repeats the vacancies that it knows, so a peer without the right has done nothing wrong.
      for (const vacancy of readVacancies(value))
        if (this.#admission.mayRead(peer, vacancy[1]))
          this.#notify((listener) => listener.queueVacancy?.(peer, vacancy))
    } else if (key === CLOSED_KEY) {
      for (const closed of readClosedSubscriptions(value))
        if (this.#admission.mayRead(peer, closed.pattern))
          this.#notify((listener) => listener.closedSubscription?.(closed))
    } else if (key.startsWith(CURSOR_PREFIX)) {
      const id = Number(key.slice(CURSOR_PREFIX.length))
      const cursor = Number.isSafeInteger(id) && id > 0 ? readCursorInterest(value) : undefined
      if (this.#allow(peer, key, cursor?.pattern) || cursor === undefined)
        this.#notify((listener) => listener.cursor?.(peer, id, cursor))
    } else if (!key.startsWith(SUBSCRIPTION_PREFIX)) return false
    else {
      const member = readQueueInterest(value)
      const entry = member === undefined ? readInterest(value) : undefined
      const allowed = this.#allow(peer, key, (member ?? entry)?.pattern)
      this.table.set(peer, key, allowed ? entry : undefined)
      this.#notify((listener) => listener.queueMember?.(peer, key, allowed ? member : undefined))
      const deletion = readCursorDeletion(value)
      if (deletion !== undefined) this.#notify((listener) => listener.cursorDeleted?.(peer, deletion))
    }
    return true
  }

  #allow(peer: string, key: string, pattern: string | undefined): boolean {
    const allowed = pattern !== undefined && this.#admission.reads(peer, pattern)
    if (allowed) this.#allowed.set(peer, (this.#allowed.get(peer) ?? new Map()).set(key, pattern))
    else this.#allowed.get(peer)?.delete(key)
    return allowed
  }

  stop(): void {
    this.#unsubscribe()
    this.#unwatch?.()
  }
}
