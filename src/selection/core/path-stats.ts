/** Round trips remembered of one transport to one peer. At the pace of the prober half a minute; a power of two. */
const WINDOW = 32
/** Fewer say nothing. A guess: with one packet in twenty lost, three in four windows of eight have met none. */
const ENOUGH = 8
/**
 * ms by which a lone packet that was lost makes a round trip longer, at least, over TCP: Linux's least retransmission time-out
 * is 200 (RFC 6298 has 1,000). A busy event loop is seldom late by as much.
 */
const RETRANSMISSION = 150
/** ms at the beginning of a load that say nothing of throughput: buffers fill, and a connection finds its pace. */
const SETTLING = 1_000
/** ms without load after which another begins. */
const PAUSE = 500
/** ms after which nothing is known of a transport's throughput any more. A guess: networks change by the hour, and at once. */
const STALE = 600_000

/**
 * Bursts of which the slowest counts. One of half a mebibyte takes a few ms: on two busy processors it showed between 15 and 172 MB/s
 * of a transport that carried 80 (measured).
 */
const BURSTS = 3

export interface Estimate {
  readonly mean: number
  /** The mean's standard error. */
  readonly error: number
}

/** What one transport to one peer has done lately. */
export class PathStats {
  readonly #trips = new Float64Array(WINDOW)
  #count = 0
  /** Exponentially weighted, in bytes per ms. */
  #throughput: number | undefined
  /** Bytes per ms of those sent since that was last known. */
  #bursts: number[] = []
  /** Monotonic ms: when it was last under load, and since when that counts. */
  #loadedAt = Number.NEGATIVE_INFINITY
  #settledAt = 0

  get proven(): boolean {
    return this.#count >= ENOUGH
  }

  /** A round trip in ms, whatever delayed it. */
  tripped(ms: number): void {
    this.#trips[this.#count++ % WINDOW] = ms
  }

  /** `bytes` that took the last `ms`, while more waited all the time. */
  carried(bytes: number, ms: number, now: number): void {
    const since = now - ms
    if (since - this.#loadedAt > PAUSE) this.#settledAt = since + SETTLING
    this.#loadedAt = now
    if (since < this.#settledAt) return
    const rate = bytes / Math.max(ms, 0.001)
    this.#throughput = this.#throughput === undefined ? rate : this.#throughput + (rate - this.#throughput) / 4
  }

  /** `bytes` that took `ms` and were sent to learn that: after so many bursts, and until there is load, the best that is known. */
  weighed(bytes: number, ms: number, now: number): void {
    if (now - this.#loadedAt > STALE) {
      this.#throughput = undefined
      this.#bursts = []
    }
    this.#loadedAt = now
    this.#bursts.push(bytes / Math.max(ms, 0.001))
    if (this.#bursts.length < BURSTS) return
    this.#throughput = Math.min(...this.#bursts)
    this.#bursts = []
  }

  /** Bytes per ms; undefined until much went this way, and when that is long ago. */
  throughput(now: number): number | undefined {
    return now - this.#loadedAt > STALE ? undefined : this.#throughput
  }

  /** Mean ms of a round trip, what retransmission cost included: what a message has to expect. Undefined until proven. */
  get expected(): Estimate | undefined {
    if (!this.proven) return undefined
    const trips = this.#window
    let sum = 0
    for (const trip of trips) sum += trip
    const mean = sum / trips.length
    let squares = 0
    for (const trip of trips) squares += (trip - mean) ** 2
    return { mean, error: Math.sqrt(squares / (trips.length - 1) / trips.length) }
  }

  /** Share of round trips that waited for a retransmission. */
  get delayed(): number {
    if (!this.proven) return 0
    const trips = this.#window.toSorted()
    const limit = trips[trips.length >> 1]! + RETRANSMISSION
    return trips.filter((trip) => trip > limit).length / trips.length
  }

  get #window(): Float64Array {
    return this.#trips.subarray(0, Math.min(this.#count, WINDOW))
  }
}
