import type { Clock, Timer } from '../base/ports.ts'
import { DurationHistogram } from './core/duration-histogram.ts'
import { OperationStats, type Stopwatch } from './core/operation-stats.ts'

/** What the handlers of one agent do on this node, all its instances together. */
export interface AgentStats {
  readonly messages: OperationStats
  readonly requests: OperationStats
}

/** ms for which durations are measured after somebody has looked at them. A guess: several scrapes. */
const INTEREST = 300_000

/** What this node's agents do, counted; and timed while somebody looks. */
export class AgentMetrics implements Stopwatch {
  running: boolean
  readonly messages = new DurationHistogram()
  readonly requests = new DurationHistogram()
  readonly answers = new DurationHistogram()
  /** Requests that agents here have sent, as they see them: with all their attempts. */
  readonly asked = new OperationStats(this, this.answers)
  readonly #clock: Clock
  readonly #always: boolean
  #timer: Timer | undefined

  /** `always`: durations are measured from the start on. */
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

  /** Somebody looks. */
  watch(): void {
    if (this.#always) return
    this.running = true
    this.#timer?.cancel()
    this.#timer = this.#clock.after(INTEREST, () => {
      this.running = false
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }
}
