/** Tracks the participants of a distributed rate limit, and derives its owner, its quota and the size of each share. */

import { MAX_DEPARTED, MAX_WITHHELD_MS } from '../../../protocols/rate-limits/constants.ts'
import type { Quota, Reservation } from '../../../protocols/rate-limits/messages.ts'
import { hashText, memberHash } from '../../base/core/hash.ts'
import type { LeaseBucketOptions, Participation } from './lease-types.ts'
import { fillTimeOf, lowerQuota } from './quotas.ts'
import { Reservations, usableShare, type Withheld } from './reservations.ts'

/** A node notices within this time that a peer has failed, or that it has lost the mesh and must stop granting. */
export const NOTICE_MS = 60_000

interface Sharer extends Participation {
  quota: Quota
  /** Hash of the peer ID. */
  node: number
  /** Hash of the peer ID and incarnation. */
  mark: number
  /** The sequence number of its arrival. A node that returns while it still counts keeps the number. */
  arrival: number
}

interface LostSharer extends Sharer {
  /** The sequence number of its departure. */
  departure: number
  /** The share that it may still be using behind a partition. */
  withheld: Withheld
  /** When it was declared dead, and when it stops counting, in monotonic ms. */
  lostAt: number
  forgetAt: number
  /** Whether this node's own absence may be the only reason for the loss. */
  isMissed: boolean
}

/**
 * A failed participant and its quota still count for a while, because it may be using its share behind a partition.
 * They count at least until the tokens that it may have granted unseen have been refilled.
 *
 * Invariant: `count` is at least the size of every group of counted nodes that this node saw alive at the same time.
 * The shares of such a group therefore sum to at most 1, however it is partitioned. A node that replaces a failed one
 * does not raise `count`, so repeated crashes do not shrink a survivor's share.
 *
 * A node that was itself away cannot tell a failure from a graceful stop, and lacks the grants of the nodes that have left.
 * It forgets the participants that it has missed once it meets a new one. The mesh has then gone on without this node, and
 * withholds the shares of the failures that it saw. If a missed participant has a disk, the new one must have the buckets
 * already. Otherwise the missed participants count as failed, because that disk may have grants that no running node knows.
 * Participants from before the absence prove nothing, because they may have been cut off at the same time.
 */
export class LimitParticipants {
  readonly #options: LeaseBucketOptions
  readonly #live = new Map<string, Sharer>()
  readonly #lost = new Map<string, LostSharer>()
  /** The marks of the latest participants to leave gracefully, oldest first. */
  readonly #departed = new Set<number>()
  #sequence = 0
  /** Set from the loss of the mesh until this node settles again. */
  #isAway = false
  #hasSettled = false
  /** Whether this node has met a new participant since its latest absence, and whether any of them had the buckets. */
  #met: 'informed' | 'uninformed' | undefined
  #forgetAt = Number.POSITIVE_INFINITY
  #count = 1
  readonly #inherited: Reservations
  #reservation: Reservation = []
  /** How many participants were alive when this node crashed. The others may have granted tokens since. */
  #beforeCrash: { count: number; forgetAt: number } | undefined
  #now = 0
  #parts = 1
  #quota: Quota
  #owner: string

  constructor(options: LeaseBucketOptions) {
    const { self, life, definition } = options
    this.#options = options
    this.#quota = definition
    this.#owner = self
    this.#inherited = new Reservations(options.wallTime)
    this.up(self, { life, since: life })
  }

  /** The most participants that were alive at the same time. Includes this node and recently failed ones. */
  get count(): number {
    return this.#count
  }

  /** The shares that this node passes on. The same object is returned until they change. */
  get reservation(): Reservation {
    return this.#reservation
  }

  /**
   * Each share is `1 / parts` of the limit. It exceeds `count` if nodes have joined since a failure, so
   * that the live nodes leave the reservation unused.
   */
  get parts(): number {
    return this.#parts
  }

  /** The lowest quota that a counted participant declares. */
  get quota(): Quota {
    return this.#quota
  }

  /** The live participant that has taken part for longest, so that neither a new nor a waking node takes over. */
  get owner(): string {
    return this.#owner
  }

  /** Passed on, so that a node which missed a departure does not take it for a failure. */
  get departed(): number[] {
    return [...this.#departed]
  }

  get isAlone(): boolean {
    return this.#live.size === 1
  }

  /** When the next failed participant stops counting, in monotonic ms. */
  get forgetAt(): number {
    return this.#forgetAt
  }

  /** The other live participants. */
  *others(): Iterable<string> {
    for (const peer of this.#live.keys()) if (peer !== this.#options.self) yield peer
  }

  has(peer: string): boolean {
    return this.#live.has(peer)
  }

  /** What a live participant has announced. */
  get(peer: string): Participation | undefined {
    return this.#live.get(peer)
  }

  /** Adds or updates a participant. */
  up(peer: string, participation: Participation): void {
    const { life, informed, quota = this.#options.definition } = participation
    const mark = memberHash(peer, String(life)) >>> 0
    const known = this.#live.get(peer) ?? this.#lost.get(peer)
    const arrival = known?.arrival ?? this.#sequence++
    if (known?.mark !== mark && this.#met !== 'informed') this.#met = informed ? 'informed' : 'uninformed'
    const node = hashText(peer) >>> 0
    // A node that sleeps may still reserve the share of the earlier incarnation.
    const earlier = this.#lost.get(peer) ?? this.#inherited.get(node)
    if (earlier !== undefined) this.#addDeparted(earlier.mark)
    this.#departed.delete(mark)
    this.#lost.delete(peer)
    this.#live.set(peer, { ...participation, quota, node, mark, arrival })
    this.#derive()
  }

  /** `left` is true for a graceful leave, after which the node no longer counts. */
  down(peer: string, left: boolean, now: number): void {
    const sharer = this.#live.get(peer)
    if (sharer === undefined) return
    this.#live.delete(peer)
    const isMissed = this.#isAway
    if (left && !isMissed) this.#addDeparted(sharer.mark)
    else if (!this.#departed.has(sharer.mark)) {
      const times = { lostAt: now, forgetAt: now + this.#keep, departure: this.#sequence++ }
      this.#lost.set(peer, { ...sharer, ...times, isMissed, withheld: this.#shareOf(sharer) })
    }
    this.#derive()
  }

  /** A node that has joined between a partition and its detection is unknown to the failed one, and has not reduced its share. */
  #shareOf(failed: Sharer): Withheld {
    const { self, wallTime } = this.#options
    const known = [...this.#live].flatMap(([peer, one]) =>
      (peer === self ? this.#hasSettled : !one.joining) ? one : []
    )
    const share = 1 / Math.max(2, peakOf([...known, failed], [...this.#lost.values()]))
    const until = Math.floor(wallTime() + Math.min(this.#keep, MAX_WITHHELD_MS))
    return { node: failed.node, mark: failed.mark, share, left: Math.max(1, known.length) * share, until }
  }

  /** This node has lost the mesh, or has woken from a sleep. A node that is cut off loses its peers just before it notices. */
  away(now: number): void {
    this.#isAway = true
    this.#met = undefined
    for (const lost of this.#lost.values()) lost.isMissed ||= now - lost.lostAt <= NOTICE_MS
  }

  /** This node has settled, so it knows all live participants. */
  back(): void {
    this.#isAway = false
    this.#hasSettled = true
    this.#derive()
  }

  #reviewMissed(): void {
    const missed = [...this.#lost].filter(([, { isMissed }]) => isMissed)
    const areFailed = this.#met !== 'informed' && missed.some(([, { durable }]) => durable)
    for (const [peer, lost] of missed) {
      if (areFailed) lost.isMissed = false
      else if (this.#met !== undefined) this.#lost.delete(peer)
    }
  }

  /** Takes note of departures that another node has seen. */
  learn(departed: readonly number[]): void {
    if (departed.length === 0) return
    for (const mark of departed) this.#addDeparted(mark)
    for (const [peer, { mark }] of this.#lost) if (this.#departed.has(mark)) this.#lost.delete(peer)
    this.#derive()
  }

  #addDeparted(mark: number): void {
    this.#departed.add(mark)
    if (this.#departed.size > MAX_DEPARTED) this.#departed.delete(this.#departed.values().next().value!)
  }

  /** Adopts the reservation of an earlier process. */
  restore(reservation: Reservation): void {
    this.#inherited.inherit(reservation)
    this.#derive()
  }

  /** The number of participants that a restart after a crash must allow for. */
  get expected(): number {
    return Math.max(this.#live.size, this.#beforeCrash?.count ?? 1)
  }

  /** Withholds the shares of the others until they are back, or until a node that knows more is the owner. */
  recover(count: number): void {
    this.#beforeCrash = { count, forgetAt: this.#now + this.#keep }
    this.#derive()
  }

  /** How long a failed participant counts, in ms. */
  get #keep(): number {
    return Math.max(this.#options.forgetAfter, fillTimeOf(this.#quota) + NOTICE_MS)
  }

  /** Call it before each input. Returns true if a failed participant stopped counting. */
  advance(now: number): boolean {
    this.#now = now
    if (now < this.#forgetAt) return false
    for (const [peer, { forgetAt }] of this.#lost) if (forgetAt <= now) this.#lost.delete(peer)
    this.#derive()
    return true
  }

  #derive(): void {
    const live = [...this.#live.values()]
    if (!this.#isAway) this.#reviewMissed()
    const lost = [...this.#lost.values()]
    this.#elect()
    const { count = 1, forgetAt = 0 } = this.#beforeCrash ?? {}
    const isRecovering = count > live.length && forgetAt > this.#now && this.#owner === this.#options.self
    if (!isRecovering) this.#beforeCrash = undefined
    const present = new Set(live.map(({ node }) => node))
    const announced = live.flatMap(({ reserved = [] }) => reserved)
    this.#inherited.inherit(announced, ({ node, mark }) => present.has(node) || this.#departed.has(mark))
    const counted = isRecovering ? [...lost, { forgetAt }] : lost
    this.#forgetAt = Math.min(this.#now + this.#inherited.timeLeft, ...counted.map(({ forgetAt }) => forgetAt))
    this.#count = peakOf(live, lost)
    const usable = usableShare(this.#inherited.with(lost.map(({ withheld }) => withheld)))
    this.#parts = Math.max(this.#count, this.expected / usable)
    const reservation = this.#inherited.with(lost.flatMap(({ withheld, isMissed }) => (isMissed ? [] : withheld)))
    if (JSON.stringify(reservation) !== JSON.stringify(this.#reservation)) this.#reservation = reservation
    this.#quota = [...live, ...lost].map(({ quota }) => quota).reduce(lowerQuota)
  }

  #elect(): void {
    let earliest = Number.POSITIVE_INFINITY
    for (const [peer, { since }] of this.#live) {
      if (since < earliest || (since === earliest && peer < this.#owner)) {
        earliest = since
        this.#owner = peer
      }
    }
  }
}

/** Replays arrivals and departures to find the most nodes that were present at once. */
function peakOf(live: readonly Sharer[], lost: readonly LostSharer[]): number {
  const steps = [
    ...[...live, ...lost].map(({ arrival }) => ({ at: arrival, change: 1 })),
    ...lost.map(({ departure }) => ({ at: departure, change: -1 }))
  ].sort((a, b) => a.at - b.at)
  let count = 0
  return steps.reduce((peak, { change }) => Math.max(peak, (count += change)), 0)
}
