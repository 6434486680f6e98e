/** Batches client calls to a replica, and retries them after redirects and timeouts. */

import { FRAME_BYTES, MAX_BATCH } from '../../../protocols/consensus/constants.ts'
import type { Call, Failed } from '../../../protocols/consensus/messages.ts'
import { MeshError, meshErrorOf } from '../../../protocols/errors.ts'
import { IntrusiveSet } from '../../base/core/collections/intrusive-set.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { LeaderSearch } from '../core/raft/leader-search.ts'
import type { PendingRequest, RequestRoute } from './pending-request.ts'

/** Time between checks for timed-out attempts. */
const CHECK_INTERVAL_MS = 250
/** Delay before retrying a call that the leader could not accept. */
const RETRY_MS = 20
/** Limit on queued and in-flight calls. */
const MAX_PENDING = 16_384

export interface ReplicaRouteComponents {
  readonly group: string
  readonly clock: Clock
  readonly search: LeaderSearch
  /** Throws if the peer's link cannot take the calls. */
  send(peer: string, group: string, calls: readonly Call[]): void
  cancel(peer: string, call: Call): void
  /** Called when a replica reports the current members. */
  changed(members: readonly string[], by: string): void
}

export class ReplicaRoute implements RequestRoute {
  readonly #components: ReplicaRouteComponents
  /** Unsent calls. They are sent in ID order. */
  #waiting: PendingRequest[] = []
  readonly #inFlight = new IntrusiveSet<PendingRequest>()
  #scheduled = false
  #pause: Timer | undefined
  #checkTimer: Timer | undefined

  constructor(components: ReplicaRouteComponents) {
    this.#components = components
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
    this.#waiting.push(ask)
    this.#schedule()
  }

  /** Cancels a request whose caller has given up. */
  drop(ask: PendingRequest): void {
    if (this.#take(ask) && ask.peer !== undefined) this.#components.cancel(ask.peer, ask.call)
  }

  /** Records a successful response. */
  answered(ask: PendingRequest, peer: string): void {
    this.#inFlight.delete(ask)
    if (peer === this.search.target) this.search.answered()
  }

  failed(ask: PendingRequest, peer: string, { code, message, leader, members }: Failed): void {
    // The request has moved to another replica.
    if (ask.peer !== peer) return
    switch (code) {
      case 'ERR_NOT_LEADER':
      case 'ERR_NO_CONSENSUS':
      case 'ERR_STOPPED':
        if (members !== undefined) this.#components.changed(members, peer)
        this.#requeue(ask)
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
    let any = false
    for (const ask of this.#inFlight.values()) {
      if (ask.peer !== peer) continue
      this.#requeue(ask)
      any = true
    }
    if (any) this.#next(peer, silent)
  }

  /** Redirects all calls to a leader that the local replica has discovered. */
  led(leader: string): void {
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
    const known = this.#pause !== undefined || peer !== this.search.target
    const pause = known ? 0 : failed(this.search)
    if (pause === 0) this.#schedule()
    else this.#wait(pause)
  }

  #wait(ms: number): void {
    this.#pause ??= this.#components.clock.after(ms, () => {
      this.#pause = undefined
      this.#schedule()
    })
  }

  #resume(): void {
    this.#pause?.cancel()
    this.#pause = undefined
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
    const { clock, group, search } = this.#components
    if (this.#pause !== undefined) return
    const asks = this.#waiting.filter(({ settled }) => !settled).sort(byNumber)
    this.#waiting = []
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
        this.#components.send(
          peer,
          group,
          batch.map(({ call }) => call)
        )
      } catch (error) {
        this.#unsent(batch, error)
        this.#waiting.push(...asks.slice(from))
        break
      }
    }
    if (this.#inFlight.size > 0) this.#watch()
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
      const now = this.#components.clock.monotonic()
      const silent = new Set<string>()
      for (const { peer, sentAt, timeoutMs } of this.#inFlight.values()) if (now - sentAt > timeoutMs) silent.add(peer!)
      for (const peer of silent) this.lost(peer)
      if (this.#inFlight.size > 0) this.#watch()
    })
  }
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
