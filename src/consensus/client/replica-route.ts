/** Batches client calls to a replica, and retries them after redirects and timeouts. */

import { FRAME_BYTES, MAX_BATCH } from '../../../protocols/consensus/constants.ts'
import type { Failed, GroupProgress } from '../../../protocols/consensus/messages.ts'
import { MeshError, meshErrorOf } from '../../../protocols/errors.ts'
import { IntrusiveSet } from '../../base/core/collections/intrusive-set.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { LeaderSearch } from '../core/raft/leader-search.ts'
import { isCarrying } from './call-lanes.ts'
import { LeaderProbe } from './leader-probe.ts'
import type { PendingRequest, PendingRequestOwner, RequestRoute } from './pending-request.ts'

/** Time between checks for timed-out attempts. */
const CHECK_INTERVAL_MS = 250
/** Delay before retrying a call that the leader could not accept. */
const RETRY_MS = 20
/** After this time without progress, the leader may have changed unnoticed. */
const LEADER_KNOWN_MS = 1_000
/** Added to default timeouts when a slow transfer loses its link. It covers a dial and two rounds of search on a long path. */
const RECONNECT_MS = 15_000
/** Limit on queued and in-flight calls. */
const MAX_PENDING = 16_384

/** Carries one group's calls to its replicas. */
export interface CallTransport {
  /** Skips the calls that the peer already has. Throws if its link cannot take the others. */
  send(peer: string, asks: readonly PendingRequest[]): void
  cancel(ask: PendingRequest): void
  /** Asks the replica of a late call for its `GroupProgress`. */
  queryProgress(ask: PendingRequest): void
  /** In ms, or 0 if it is unknown. */
  roundTripTo(peer: string): number
}

export interface ReplicaRouteComponents {
  readonly group: string
  readonly clock: Clock
  readonly search: LeaderSearch
  readonly transport: CallTransport
  /** Whether the peer is the leader according to the local replica. */
  follows(peer: string): boolean
  /** Starts a small call that only the leader answers. */
  probe(owner: PendingRequestOwner): PendingRequest
  /** Called when a replica reports the current members. */
  changed(members: readonly string[], by: string): void
}

export class ReplicaRoute implements RequestRoute {
  /** When the calls in flight last advanced, in monotonic ms. It stands for the calls that wait behind them. */
  movedAt = Number.NEGATIVE_INFINITY
  readonly #components: ReplicaRouteComponents
  readonly #probe: LeaderProbe
  /** Unsent calls. They are sent in ID order. */
  #waiting: PendingRequest[] = []
  readonly #inFlight = new IntrusiveSet<PendingRequest>()
  /** The ID of the oldest call that was answered since the last check, and the time of the latest answer. */
  #oldestAnswered = Number.POSITIVE_INFINITY
  #answeredAt = 0
  /** When the search's target last answered any call. */
  #heardAt = Number.NEGATIVE_INFINITY
  #scheduled = false
  #pause: Timer | undefined
  /** The pause follows a failed round of the search, and not a full queue. */
  #isBetweenRounds = false
  #checkTimer: Timer | undefined

  constructor(components: ReplicaRouteComponents) {
    this.#components = components
    this.#probe = new LeaderProbe(components.probe, () => this.#schedule())
  }

  get search(): LeaderSearch {
    return this.#components.search
  }

  /** Throws `ERR_QUEUE_FULL`. */
  ask(ask: PendingRequest): void {
    if (this.#waiting.length + this.#inFlight.size >= MAX_PENDING) {
      throw new MeshError(
        'ERR_QUEUE_FULL',
        `${MAX_PENDING} calls to group "${this.#components.group}" are already pending.`
      )
    }
    ask.movedAt = this.movedAt
    this.#waiting.push(ask)
    this.#schedule()
  }

  /** Cancels a request whose caller has given up. */
  drop(ask: PendingRequest): void {
    if (this.#take(ask)) this.#components.transport.cancel(ask)
  }

  /** Records a successful response. */
  answered(ask: PendingRequest, peer: string, now: number): void {
    this.#inFlight.delete(ask)
    if (this.search.suspects(peer)) {
      // The replica was only slow.
      this.search.answered()
      this.led(peer)
    }
    if (peer === this.search.target) {
      this.search.answered()
      this.#heardAt = now
    }
    if (ask.urgency === 'session') this.movedAt = now
    if (ask.urgency !== undefined || !waitsForQuorum(ask)) return
    this.#oldestAnswered = Math.min(this.#oldestAnswered, ask.number)
    this.#answeredAt = now
    if (ask.call.op === 'propose') this.movedAt = now
  }

  /** Restarts the timeouts of the calls that wait for the leader's transfers. */
  progressed(peer: string, { committing, catchingUp }: GroupProgress): void {
    const now = this.#components.clock.monotonic()
    for (const ask of this.#inFlight.values()) {
      if (ask.peer !== peer || !waitsForQuorum(ask)) continue
      if (committing || (catchingUp && ask.call.op === 'change')) ask.moved(now)
    }
    if (committing) this.#queueMoved(now)
  }

  #queueMoved(now: number): void {
    this.movedAt = now
    for (const ask of this.#waiting) ask.moved(now)
  }

  failed(ask: PendingRequest, peer: string, { code, message, leader, members }: Failed): void {
    // The request has moved to another replica.
    if (ask.peer !== peer) return
    switch (code) {
      case 'ERR_NOT_LEADER':
      case 'ERR_NO_CONSENSUS':
      case 'ERR_STOPPED':
        if (members !== undefined) this.#components.changed(members, peer)
        // On a slow link, the other refusals come much later, and newer calls would overtake theirs.
        this.#abandon(this.#sentTo(peer))
        // A peer without a running replica is treated as silent.
        this.#next(peer, code === 'ERR_NOT_LEADER' ? (search) => search.refused(leader) : silent)
        break
      case 'ERR_PROPOSAL_LOST':
      case 'ERR_QUEUE_FULL':
        this.#requeue(ask)
        this.#wait(RETRY_MS)
        break
      default:
        if (code === 'ERR_FORBIDDEN' && peer === this.search.target) this.search.denied()
        if (code === 'ERR_CONFLICT' && ask.call.op === 'change') {
          // A change is in progress. It may be this one, sent to an earlier leader.
          this.#requeue(ask)
          this.#wait(RETRY_MS)
        } else if (this.#take(ask)) ask.reject(meshErrorOf(code, message))
    }
  }

  /** Retries the calls in flight to a lost peer. */
  lost(peer: string): void {
    const asks = this.#sentTo(peer)
    const lostTransfer = asks.some(({ hasMoved, current }) => hasMoved && current === undefined)
    this.#abandon(asks)
    if (lostTransfer) {
      this.movedAt = this.#components.clock.monotonic() + RECONNECT_MS
      for (const ask of this.#waiting) ask.restartTimeouts(this.movedAt)
    }
    if (asks.length > 0) this.#next(peer, silent)
  }

  #sentTo(peer: string): PendingRequest[] {
    return this.#inFlight.values().filter((ask) => ask.peer === peer)
  }

  #abandon(asks: readonly PendingRequest[]): void {
    for (const ask of asks) {
      ask.abandonAttempt()
      this.#requeue(ask)
    }
  }

  /** Redirects all calls to a leader that the local replica has discovered. */
  led(leader: string): void {
    // On a long path, the first election and opening a session together take longer than the default timeout.
    if (this.movedAt === Number.NEGATIVE_INFINITY) this.movedAt = this.#components.clock.monotonic()
    if (!this.search.hint(leader)) return
    for (const ask of this.#inFlight.values()) this.#requeue(ask)
    this.#resume()
  }

  close(error: Error): void {
    this.#pause?.cancel()
    this.#checkTimer?.cancel()
    for (const ask of [...this.#waiting.splice(0), ...this.#inFlight.values()]) {
      this.#inFlight.delete(ask)
      ask.reject(error)
    }
  }

  /** Removes the request from those in flight. Returns whether it was there. */
  #take(ask: PendingRequest): boolean {
    if (ask.setIndex < 0) return false
    this.#inFlight.delete(ask)
    return true
  }

  #requeue(ask: PendingRequest): void {
    if (!this.#take(ask)) return
    ask.peer = undefined
    this.#waiting.push(ask)
  }

  /** Advances the search once per failure, however many calls it affected. */
  #next(peer: string, failed: (search: LeaderSearch) => number): void {
    const known = this.#isBetweenRounds || peer !== this.search.target
    const pause = known ? 0 : failed(this.search)
    if (pause === 0) this.#schedule()
    else {
      this.#isBetweenRounds = true
      this.#wait(pause)
    }
  }

  #wait(ms: number): void {
    this.#pause ??= this.#components.clock.after(ms, () => this.#resume())
  }

  #resume(): void {
    this.#pause?.cancel()
    this.#pause = undefined
    this.#isBetweenRounds = false
    this.#schedule()
  }

  #schedule(): void {
    if (this.#scheduled || this.#pause !== undefined || this.#waiting.length === 0) return
    this.#scheduled = true
    queueMicrotask(() => {
      this.#scheduled = false
      this.#pump()
    })
  }

  #pump(): void {
    if (this.#pause !== undefined) return
    const waiting = this.#waiting
    this.#waiting = []
    // This may settle a probe that is among the waiting calls.
    const isHeld = this.#probe.holds(waiting, this.#isLeaderKnown)
    const asks = waiting.filter(({ settled }) => !settled).sort(byNumber)
    const rest = isHeld ? asks : this.#send(asks)
    if (rest.length > 0) {
      // Urgent calls have another link, which may have room.
      const urgent = this.#send(rest.filter(({ urgency }) => urgency !== undefined))
      this.#waiting.push(...urgent, ...rest.filter(({ urgency }) => urgency === undefined))
    }
    if (this.#inFlight.size > 0) this.#watch()
  }

  get #isLeaderKnown(): boolean {
    const { clock, search, follows } = this.#components
    const isRecent = clock.monotonic() - Math.max(this.#heardAt, this.movedAt) < LEADER_KNOWN_MS
    return (search.found !== undefined && isRecent) || follows(search.target)
  }

  /** Sends batches until one fails, and returns the calls after that one. */
  #send(asks: readonly PendingRequest[]): PendingRequest[] {
    const { clock, transport, search } = this.#components
    const now = clock.monotonic()
    for (let from = 0; from < asks.length; ) {
      const peer = search.target
      const to = endOfFrame(asks, from)
      const batch = asks.slice(from, to)
      for (const ask of batch) {
        ask.sent(peer, now)
        this.#inFlight.add(ask)
      }
      from = to
      try {
        transport.send(peer, batch)
      } catch (error) {
        this.#unsent(batch, error)
        return asks.slice(from)
      }
    }
    return []
  }

  #unsent(batch: readonly PendingRequest[], error: unknown): void {
    if (!(error instanceof MeshError)) throw error
    for (const ask of batch) {
      if (error.retryable) this.#requeue(ask)
      else if (this.#take(ask)) ask.reject(error)
    }
    if (error.code === 'ERR_QUEUE_FULL') this.#wait(RETRY_MS)
    else if (error.retryable) this.#next(this.search.target, silent)
    else this.#schedule()
  }

  #watch(): void {
    this.#checkTimer ??= this.#components.clock.after(CHECK_INTERVAL_MS, () => {
      this.#checkTimer = undefined
      this.#check(this.#components.clock.monotonic())
      if (this.#inFlight.size > 0) this.#watch()
    })
  }

  /** Calls queue behind earlier ones, for credit or for the log, so an answer to those is their progress. */
  #advanceQueue(): void {
    for (const ask of [...this.#inFlight.values(), ...this.#waiting])
      if (ask.number > this.#oldestAnswered) ask.restartTimeouts(this.#answeredAt)
    this.#oldestAnswered = Number.POSITIVE_INFINITY
  }

  #check(now: number): void {
    const { transport, follows } = this.#components
    const asks = [...this.#inFlight.values()]
    this.#advanceQueue()
    const moving = asks.filter(
      ({ current }) => current?.link !== undefined && isCarrying(current.link, current.transfer!)
    )
    for (const ask of moving) ask.moved(now)
    if (moving.length > 0 && this.search.found !== undefined) this.#queueMoved(now)
    const late = asks.filter(({ activeAt }) => now - activeAt >= CHECK_INTERVAL_MS)
    const uncommitted = late.find(waitsForQuorum)
    if (uncommitted !== undefined) transport.queryProgress(uncommitted)
    const silent = new Set(late.filter((ask) => this.#timeLeft(ask, now) <= 0).map(({ peer }) => peer!))
    // All calls move together to keep their order, so one late call must not end a transfer that is in time.
    for (const ask of asks) if (ask.hasMoved && this.#timeLeft(ask, now) > 0) silent.delete(ask.peer!)
    // Other replicas would only redirect to the leader. The local replica reports when that changes.
    for (const peer of silent) if (!follows(peer)) this.lost(peer)
  }

  /** Allows one round trip to the replica, and one like it from there to a quorum. */
  #timeLeft({ current, activeAt, timeoutMs }: PendingRequest, now: number): number {
    if (current?.link === undefined) return activeAt + timeoutMs - now
    const timeout = timeoutMs + 2 * this.#components.transport.roundTripTo(current.peer)
    return current.link.progress.timeLeft(current.transfer!, activeAt, timeout)
  }
}

/** Reads wait for the first commit of a new leader. */
function waitsForQuorum({ call: { op } }: PendingRequest): boolean {
  return op === 'propose' || op === 'change' || op === 'index' || op === 'read'
}

/** Returns the end of the next batch, which has at least one call. */
function endOfFrame(asks: readonly PendingRequest[], from: number): number {
  let to = from
  let bytes = 0
  while (to < asks.length && to - from < MAX_BATCH && (to === from || bytes + asks[to]!.size <= FRAME_BYTES)) {
    bytes += asks[to++]!.size
  }
  return to
}

function silent(search: LeaderSearch): number {
  return search.silent()
}

function byNumber(a: PendingRequest, b: PendingRequest): number {
  return a.number - b.number
}
