/** Counts agents' messages and requests, and times them while metrics are being read. */

import type { Clock, Timer } from '../base/ports.ts'
import { DurationHistogram } from './core/duration-histogram.ts'
import { OperationStats, type Stopwatch } from './core/operation-stats.ts'

/** Handler statistics for all local instances of one agent. */
export interface AgentStats {
  readonly messages: OperationStats
  readonly requests: OperationStats
}

/** Timing stays on for this long after a read, which spans several scrapes. */
const TIMING_PERIOD_MS = 300_000

export class AgentMetrics implements Stopwatch {
  running: boolean
  readonly messages = new DurationHistogram()
  readonly requests = new DurationHistogram()
  readonly answers = new DurationHistogram()
  /** Outgoing requests, timed across all their attempts. */
  readonly asked = new OperationStats(this, this.answers)
  readonly #clock: Clock
  readonly #always: boolean
  #timer: Timer | undefined

  /** `always` keeps timing on permanently. */
  constructor(clock: Clock, always: boolean) {
    this.#clock = clock
    this.#always = this.running = always
  }

  now(): number {
    return this.#clock.monotonic()
  }

  ofAgent(): AgentStats {
    return { messages: new OperationStats(this, this.messages), requests: new OperationStats(this, this.requests) }
  }

  /** Starts or extends the timing period. */
  watch(): void {
    if (this.#always) return
    this.running = true
    this.#timer?.cancel()
    this.#timer = this.#clock.after(TIMING_PERIOD_MS, () => {
      this.running = false
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }
}
