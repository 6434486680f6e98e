/** The circuit breaker for one agent name on one node. */

import type { Random, Sink } from '../../base/core/machine.ts'
import { backoff } from '../../base/core/retry.ts'
import { OutcomeWindow } from './outcome-window.ts'

export const CIRCUIT = {
  /** Consecutive failures that open a circuit, as in Envoy's `consecutive_5xx`. */
  consecutiveFailures: 5,
  /** The number of recent calls in the failure rate, and the minimum number before it applies. */
  window: 20,
  minimumCalls: 10,
  /** The failure rate that opens a circuit, as in resilience4j. */
  failureRate: 0.5,
  /** The delay before the first probe, in ms. It doubles with each opening, and jitter shortens it by up to half. */
  coolDown: 1_000,
  maxCoolDown: 30_000,
  /** An unreported probe frees its slot after this many ms, twice the default request timeout. */
  probeTimeout: 10_000
}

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

  readonly #random: Random
  readonly #events: Sink<CircuitEvent>
  readonly #outcomes = new OutcomeWindow(CIRCUIT.window)
  #failuresInARow = 0
  #openings = 0
  /** While half open: when the next probe may go. One probe runs at a time, and its success closes the circuit. */
  #probeDeadline = 0
  /** The cause of the last failure. */
  #cause: unknown
  /** When the last probe started. Failures of earlier calls are ignored. */
  probedAt: number

  /** `probedAt` carries over from the target's previous breaker. */
  constructor(peer: string, agent: string, random: Random, events: Sink<CircuitEvent>, probedAt = -Infinity) {
    this.probedAt = probedAt
    this.peer = peer
    this.agent = agent
    this.#random = random
    this.#events = events
  }

  /** Whether the breaker can be discarded: it is closed, and a whole window had no failure. */
  get forgettable(): boolean {
    return this.state === 'closed' && this.#outcomes.calls === CIRCUIT.window && this.#outcomes.failures === 0
  }

  /** Whether a call is allowed now. Has no side effects. */
  admits(now: number): boolean {
    return this.state === 'closed' || now >= (this.state === 'open' ? this.retryAt : this.#probeDeadline)
  }

  /** Records an admitted call, which is a probe unless the circuit is closed. */
  enter(now: number): void {
    if (this.state === 'closed') return
    if (this.state === 'open') {
      this.state = 'half-open'
      this.probedAt = now
      this.#events.push({ kind: 'circuit-half-opened', peer: this.peer, agent: this.agent })
    }
    this.#probeDeadline = now + CIRCUIT.probeTimeout
  }

  /** Late replies to calls made before the circuit opened are ignored. */
  succeeded(): void {
    if (this.state === 'open') return
    this.#failuresInARow = 0
    if (this.state === 'half-open') this.#close()
    else this.#outcomes.add(false)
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
    const { consecutiveFailures, minimumCalls, failureRate } = CIRCUIT
    const { calls, failures } = this.#outcomes
    const tooMany = calls >= minimumCalls && failures >= failureRate * calls
    if (this.#failuresInARow >= consecutiveFailures || tooMany) this.#open(now)
  }

  /** The call ended inconclusively, so its probe slot is freed. */
  abandoned(): void {
    this.#probeDeadline = -Infinity
  }

  /** Call before discarding a breaker whose failures no longer count. */
  reset(): void {
    if (this.state !== 'closed') this.#close()
  }

  #open(now: number): void {
    const longest = backoff(CIRCUIT.coolDown, this.#openings++, CIRCUIT.maxCoolDown)
    const jittered = longest / 2 + (longest / 2) * this.#random()
    const { peer, agent } = this
    this.state = 'open'
    this.retryAt = now + jittered
    const failures = Math.max(this.#failuresInARow, this.#outcomes.failures)
    this.#events.push({ kind: 'circuit-opened', peer, agent, failures, coolDown: Math.round(jittered) })
  }

  /** Keeps the count of openings, so a flapping target cools down longer each time. */
  #close(): void {
    this.state = 'closed'
    this.#outcomes.clear()
    this.#events.push({ kind: 'circuit-closed', peer: this.peer, agent: this.agent })
  }
}
