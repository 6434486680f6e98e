/** Acknowledgement timeouts: receivers send `hold` heartbeats, and senders fail attempts that get none. */

import { MeshError } from '../../../protocols/errors.ts'
import { encodeNumber } from '../../../protocols/point-to-point/codec.ts'
import { Kind } from '../../../protocols/point-to-point/constants.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { StreamLink } from '../../links/link.ts'
import { HOLD_INTERVAL_MS, type LinkState, START_REPORTS } from './link-state.ts'

/** How often unacknowledged messages are checked. */
const SWEEP_MS = 500
/** A sweep this late means that this process stalled and could not read heartbeats. */
const STALL_MS = 500
/** Heartbeats per attempt timeout, and their minimum interval. */
const HOLDS_PER_TIMEOUT = 3
const MIN_HOLD_MS = 50

/**
 * Heartbeats distinguish a long queue from a dead receiver. See `protocols/point-to-point/README.md`.
 *
 * Invariants: a sweep is scheduled while any sent message is unsettled. A heartbeat is due within the shortest
 * `intervalMs` while any received message is unsettled. Every registered link has protocol state.
 */
export class AckDeadlines {
  readonly #clock: Clock
  readonly #links = new Set<StreamLink>()
  #sweeper: Timer | undefined
  /** When the next sweep is due, in monotonic ms. */
  #sweepAt = 0
  #holder: Timer | undefined
  /** When the next heartbeat is due, in monotonic ms. */
  #holdAt = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Call once the link has protocol state. */
  add(link: StreamLink): void {
    this.#links.add(link)
  }

  delete(link: StreamLink): void {
    this.#links.delete(link)
  }

  get links(): Iterable<StreamLink> {
    return this.#links
  }

  stop(): void {
    this.#sweeper?.cancel()
    this.#holder?.cancel()
  }

  /** Call after sending a tracked message. */
  awaited(): void {
    if (this.#sweeper !== undefined) return
    this.#sweepAt = this.#clock.monotonic() + SWEEP_MS
    this.#sweeper = this.#clock.after(SWEEP_MS, () => this.#sweep())
  }

  /** Records a heartbeat that covers all messages up to `upTo`. */
  heard(state: LinkState, upTo: number): void {
    state.heldUpTo = upTo
    state.heldAt = this.#clock.monotonic()
  }

  /** Fails the attempts that have had neither progress nor a heartbeat within their timeout. */
  #sweep(): void {
    this.#sweeper = undefined
    const now = this.#clock.monotonic()
    if (now - this.#sweepAt > STALL_MS) this.#extendDeadlines(now - this.#sweepAt, now)
    for (const link of this.#links) {
      const state = link.state as LinkState
      if (state.sent.size === 0) continue
      this.awaited()
      const { progress } = link
      // An outage stops the timeout only for the messages that have nowhere else to go.
      const isStalled = link.isInterrupted && !progress.isSending && !progress.isReceiving
      for (const [sequence, { entry, at, transfer }] of [...state.sent]) {
        // A heartbeat also vouches for later messages, which wait for credit or are still on their way.
        const heard = sequence <= state.heldUpTo ? state.heldAt : Math.max(at, state.heldAt)
        if (now - heard <= entry.timeout || (entry.exclusive && !link.attached)) continue
        const moves =
          isStalled &&
          now - progress.travelledUntil(transfer) > entry.timeout &&
          entry.shouldMove?.(state.isUnsent(sequence))
        if (!moves && progress.timeLeft(transfer, heard, entry.timeout) > 0) continue
        state.lose(sequence, new MeshError('ERR_TIMEOUT', `no acknowledgement within ${entry.timeout} ms`), true, false)
      }
    }
  }

  /** Extends all deadlines by the length of a local stall, because pending I/O has yet to run. */
  #extendDeadlines(ms: number, now: number): void {
    for (const link of this.#links) {
      const state = link.state as LinkState
      state.heldAt = Math.min(now, state.heldAt + ms)
      for (const [, sent] of state.sent) sent.at = Math.max(sent.at, Math.min(now, sent.at + ms))
    }
  }

  /** Call after receiving a tracked message. `timeout` is its attempt timeout in ms. */
  holds(state: LinkState, timeout: number | undefined): void {
    if (timeout !== undefined && timeout < HOLDS_PER_TIMEOUT * state.holdIntervalMs)
      this.#shortenInterval(state, timeout)
    if (this.#holder === undefined) this.#holdWithin(state.holdIntervalMs)
  }

  /** Shortens the heartbeat interval for a short timeout. */
  #shortenInterval(state: LinkState, timeout: number): void {
    state.holdIntervalMs = Math.max(MIN_HOLD_MS, timeout / HOLDS_PER_TIMEOUT)
    if (this.#holdAt > this.#clock.monotonic() + state.holdIntervalMs) this.#holdWithin(state.holdIntervalMs)
  }

  #holdWithin(ms: number): void {
    this.#holder?.cancel()
    this.#holdAt = this.#clock.monotonic() + ms
    this.#holder = this.#clock.after(ms, () => this.#hold())
  }

  /** Sends the heartbeats. Handler time limits are enforced by the handler queues. */
  #hold(): void {
    this.#holder = undefined
    let intervalMs = Number.POSITIVE_INFINITY
    for (const link of this.#links) {
      const state = link.state as LinkState
      state.startReports = START_REPORTS
      if (state.open === 0 && state.lastRevoked < state.received) state.cancelled = state.withdrawn = undefined
      if (state.open === 0) state.holdIntervalMs = HOLD_INTERVAL_MS
      if (state.open === 0 || link.closed) continue
      if (!link.isSuspended) link.send(Kind.hold, encodeNumber(state.received - 1), false)
      intervalMs = Math.min(intervalMs, state.holdIntervalMs)
    }
    if (intervalMs < Number.POSITIVE_INFINITY) this.#holdWithin(intervalMs)
  }
}
