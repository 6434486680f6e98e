/** Recent round-trip and throughput measurements of one transport to one peer. */

/** Round-trip samples kept: about half a minute of probes. */
const WINDOW = 32
/** Samples needed before the statistics are used. */
const MIN_SAMPLES = 8
/**
 * Extra delay that indicates a TCP retransmission. Linux's minimum timeout is 200 ms (RFC 6298: 1,000), and event-loop
 * lag is rarely this large.
 */
export const RETRANSMISSION_MS = 150
/** The start of a load period is ignored, because buffers fill and the congestion window grows. */
const WARM_UP_MS = 1_000
/** An idle time longer than this starts a new load period. */
const IDLE_MS = 500
/** A throughput measurement expires after this time. */
const STALE_MS = 600_000

/** Bandwidth probes per measurement. The slowest counts, because short bursts vary widely on a busy machine. */
const BURSTS = 3

export interface Estimate {
  readonly mean: number
  /** The mean's standard error. */
  readonly error: number
}

export class PathStats {
  readonly #trips = new Float64Array(WINDOW)
  /** Whether each sample was taken beside a backlog. */
  readonly #queued: boolean[] = []
  #count = 0
  /** Exponentially weighted, in bytes per ms. */
  #throughput: number | undefined
  /** Rates of the current measurement's probes, in bytes per ms. */
  #bursts: number[] = []
  /** When the path was last saturated, and when its warm-up ends, in monotonic ms. */
  #loadedAt = Number.NEGATIVE_INFINITY
  #settledAt = 0

  get proven(): boolean {
    return this.#count >= MIN_SAMPLES
  }

  /** Records a round-trip time in ms. */
  recordRoundTrip(ms: number, wasQueued = false): void {
    this.#queued[this.#count % WINDOW] = wasQueued
    this.#trips[this.#count++ % WINDOW] = ms
  }

  /** Records that the saturated path carried `bytes` during the last `ms`. */
  carried(bytes: number, ms: number, now: number): void {
    const since = now - ms
    if (since - this.#loadedAt > IDLE_MS) this.#settledAt = since + WARM_UP_MS
    this.#loadedAt = now
    if (since < this.#settledAt) return
    const rate = bytes / Math.max(ms, 0.001)
    this.#throughput = this.#throughput === undefined ? rate : this.#throughput + (rate - this.#throughput) / 4
  }

  /** Records a bandwidth probe. A complete series sets the estimate, which real load then updates. */
  recordProbe(bytes: number, ms: number, now: number): void {
    if (now - this.#loadedAt > STALE_MS) {
      this.#throughput = undefined
      this.#bursts = []
    }
    this.#loadedAt = now
    this.#bursts.push(bytes / Math.max(ms, 0.001))
    if (this.#bursts.length < BURSTS) return
    this.#throughput = Math.min(...this.#bursts)
    this.#bursts = []
  }

  /** Bytes per ms, or undefined if there is no recent measurement. */
  throughput(now: number): number | undefined {
    return now - this.#loadedAt > STALE_MS ? undefined : this.#throughput
  }

  /** The mean round-trip time in ms, including retransmissions. Undefined until there are enough samples. */
  get expected(): Estimate | undefined {
    if (!this.proven) return undefined
    const trips = this.#window
    const mean = trips.reduce((sum, trip) => sum + trip) / trips.length
    const squares = trips.reduce((sum, trip) => sum + (trip - mean) ** 2, 0)
    return { mean, error: Math.sqrt(squares / (trips.length - 1) / trips.length) }
  }

  /** Share of round trips that waited for a retransmission. A delay beside a backlog is no sign of one. */
  get delayed(): number {
    if (!this.proven) return 0
    const trips = this.#window.toSorted()
    const limit = trips[trips.length >> 1]! + RETRANSMISSION_MS
    return this.#window.filter((trip, i) => trip > limit && !this.#queued[i]).length / trips.length
  }

  get #window(): Float64Array {
    return this.#trips.subarray(0, Math.min(this.#count, WINDOW))
  }
}
