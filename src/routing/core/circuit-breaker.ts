/** The circuit breaker for one agent name on one node. */

import type { Random, Sink } from '../../base/core/machine.ts'
import { backoff } from '../../base/core/retry.ts'
import { OutcomeWindow } from './outcome-window.ts'
import type { CircuitSettings } from './settings.ts'

export type CircuitState = 'closed' | 'open' | 'half-open'

/** A state change of the circuit breaker for `agent` on `peer`. With `type`, it concerns one caller's requests only. */
export type CircuitEvent =
  | { kind: 'circuit-opened'; peer: string; agent: string; type?: string; failures: number; coolDown: number }
  | { kind: 'circuit-half-opened'; peer: string; agent: string; type?: string }
  | { kind: 'circuit-closed'; peer: string; agent: string; type?: string }

/**
 * Circuit breaker (Nygard, "Release It!", 2007). It is created at a target's first failure, so healthy targets cost
 * nothing. Times are monotonic ms.
 */
export class CircuitBreaker {
  readonly peer: string
  readonly agent: string
  state: CircuitState = 'closed'
  /** While open: when the first probe may go. */
  retryAt = 0

  readonly #settings: CircuitSettings
  readonly #random: Random
  readonly #events: Sink<CircuitEvent>
  readonly #outcomes: OutcomeWindow
  #failuresInARow = 0
  #openings = 0
  #probesSent = 0
  #probesAnswered = 0
  #probeDeadline = 0
  /** The cause of the last failure. */
  #cause: unknown
  /** When the last probe started. Failures of earlier calls are ignored. */
  probedAt: number

  /** `probedAt` carries over from the target's previous breaker. */
  constructor(
    peer: string,
    agent: string,
    settings: CircuitSettings,
    random: Random,
    events: Sink<CircuitEvent>,
    probedAt = Number.NEGATIVE_INFINITY
  ) {
    this.probedAt = probedAt
    this.peer = peer
    this.agent = agent
    this.#settings = settings
    this.#outcomes = new OutcomeWindow(settings.window)
    this.#random = random
    this.#events = events
  }

  /** Whether the breaker can be discarded: it is closed, and a whole window had no failure. */
  get forgettable(): boolean {
    return this.state === 'closed' && this.#outcomes.calls === this.#settings.window && this.#outcomes.failures === 0
  }

  /** Whether a call is allowed now. Has no side effects. */
  admits(now: number): boolean {
    if (this.state === 'closed') return true
    if (this.state === 'open') return now >= this.retryAt
    return this.#probesSent < this.#settings.probes || now >= this.#probeDeadline
  }

  /** Records an admitted call, which is a probe unless the circuit is closed. */
  enter(now: number): void {
    if (this.state === 'closed') return
    if (this.state === 'open') {
      this.state = 'half-open'
      this.probedAt = now
      this.#events.push({ kind: 'circuit-half-opened', peer: this.peer, agent: this.agent })
      this.#probesSent = this.#probesAnswered = 0
    } else if (now >= this.#probeDeadline) {
      this.#probesSent = this.#probesAnswered
    }
    this.#probesSent++
    this.#probeDeadline = now + this.#settings.probeTimeout
  }

  succeeded(): void {
    // Ignore late replies to calls made before the circuit opened.
    if (this.state === 'open') return
    if (this.state === 'half-open') {
      if (++this.#probesAnswered >= this.#settings.probes) this.#close()
      return
    }
    this.#failuresInARow = 0
    this.#outcomes.add(false)
  }

  /** `began` is the call's start. Failures with the same `cause`, such as one broken link, count once. */
  failed(now: number, began = now, cause?: unknown): void {
    if (this.state === 'open' || began < this.probedAt || (cause !== undefined && cause === this.#cause)) return
    this.#cause = cause
    if (this.state === 'half-open') {
      this.#open(now)
      return
    }
    this.#failuresInARow++
    this.#outcomes.add(true)
    const { consecutiveFailures, minimumCalls, failureRate } = this.#settings
    const { calls, failures } = this.#outcomes
    const tooMany = calls >= minimumCalls && failures >= failureRate * calls
    if (this.#failuresInARow >= consecutiveFailures || tooMany) this.#open(now)
  }

  /** The call ended inconclusively, so its probe slot is freed. */
  abandoned(): void {
    if (this.state === 'half-open' && this.#probesSent > this.#probesAnswered) this.#probesSent--
  }

  #open(now: number): void {
    const { coolDown, maxCoolDown } = this.#settings
    const longest = backoff(coolDown, this.#openings++, maxCoolDown)
    const jittered = longest / 2 + (longest / 2) * this.#random()
    this.state = 'open'
    this.retryAt = now + jittered
    const failures = Math.max(this.#failuresInARow, this.#outcomes.failures)
    this.#events.push({
      kind: 'circuit-opened',
      peer: this.peer,
      agent: this.agent,
      failures,
      coolDown: Math.round(jittered)
    })
  }

  /** Keeps the count of openings, so a flapping target cools down longer each time. */
  #close(): void {
    this.state = 'closed'
    this.#outcomes.clear()
    this.#failuresInARow = 0
    this.#events.push({ kind: 'circuit-closed', peer: this.peer, agent: this.agent })
  }
}
