/** An adaptive limit on the calls in flight to one target, driven by latency and rejections. */

export type ThrottleSettings = typeof THROTTLE_DEFAULTS

export const THROTTLE_DEFAULTS = {
  /** The limit for a new target. It doubles in each busy window while latency stays below `harmlessLatency`. */
  initial: 1_024,
  /** The minimum and maximum limit. Netflix's Gradient2 has a minimum of 20. */
  least: 16,
  most: 65_536,
  /** A window's minimum length in ms, and its minimum number of completed calls, as in Netflix's `WindowedLimit`. */
  window: 100,
  samples: 10,
  /**
   * The mean latency in ms, beyond `roundTrip`, below which the limit is not reduced. Such a short queue is
   * harmless and helps batching.
   */
  harmlessLatency: 50,
  /** The slowdown factor that is not yet attributed to queueing. Gradient2 uses 1.5. */
  tolerance: 1.2,
  /** The fraction of rejected or lost calls above which the limit is cut, regardless of latency. */
  errors: 0.05,
  /** The factor of that cut, as in Netflix's `AIMDLimit`. */
  backOff: 0.9,
  /** The number of windows above `harmlessLatency` after which the base latency is measured again. */
  probeEvery: 30
}

const INITIAL_CAPACITY = 16
const LATENCY_GAIN = 1 / 8
/** Calls differ in length, so only latency beyond this multiple of the usual one counts as queueing. */
const LATENCY_MARGIN = 1.5
/** Stands in for the usual latency until the first answer, in ms. */
const ASSUMED_LATENCY_MS = 1_000

/**
 * Follows TCP Vegas (Brakmo and Peterson, 1995), as in Netflix's `VegasLimit`. The estimated queue is limit × (1 −
 * tolerance × base / mean), where `base` is the latency without a queue.
 * - Below alpha = 3 log₁₀ limit, the limit grows by log₁₀ limit.
 * - Above beta = 6 log₁₀ limit, it shrinks by the same step.
 * - Above twice beta, it drops to the unqueued calls plus beta, but at most by half.
 * - While less than half of the limit is used, it stays unchanged, as in `Gradient2Limit`.
 *
 * Handler durations vary by orders of magnitude, so `base` is the mean of a whole window, not a minimum. It is probed
 * as in BBR (Cardwell et al., 2016): the limit is halved for one window to drain the queue and for one to measure. The
 * limit shrinks only if the probe finds a queue, and the probe is then repeated.
 *
 * Latency is measured from the k-th start to the k-th completion. This needs no per-call state, and the mean is exact
 * once all calls have completed, in any order.
 */
export class Throttle {
  readonly #settings: ThrottleSettings
  #limit: number
  /** The current limit, as an integer. */
  limit: number
  /**
   * How many calls may be in flight now. It follows a lowered limit by half a call per completion, as in Proportional
   * Rate Reduction (RFC 6937). A sudden cut would stop every caller until the backlog of the heaviest had drained.
   */
  allowed: number
  inFlight = 0
  /** The part of the latency in ms that is known not to be a queue. */
  roundTrip = 0
  #begun: Float64Array = new Float64Array(INITIAL_CAPACITY)
  #first = 0
  /** The moving average of the latency in ms, or -1 before the first answer. */
  #latency = -1
  /** The same for the first answer of each busy period, which has had no queue before it. */
  #unloaded = -1
  #isFirstAnswer = false
  // The current window.
  #since = 0
  #succeeded = 0
  #errors = 0
  #time = 0
  #peakInFlight = 0
  /** The calls that start above a lowered limit. The window waits for them too, so that the next measures the limit. */
  #surplus = 0
  // Estimates for the target.
  #base = Number.POSITIVE_INFINITY
  #before = 0
  /** Windows since the last probe. */
  #stale = 0
  /** Whether the last probe found a queue. */
  #queued = false
  #phase: 'steady' | 'draining' | 'measuring' = 'steady'

  constructor(settings: ThrottleSettings = THROTTLE_DEFAULTS) {
    this.#settings = settings
    this.#limit = this.limit = this.allowed = settings.initial
  }

  get open(): boolean {
    return this.inFlight < this.allowed
  }

  /** How long calls have taken lately, or the oldest has waited if that is longer, in ms. Undefined before any call. */
  latency(now: number): number | undefined {
    const ms = Math.max(this.#latency, this.inFlight === 0 ? -1 : now - this.#begun[this.#first]!)
    return ms < 0 ? undefined : ms
  }

  /** How much longer calls take than they would at an idle target, in ms. */
  queueing(now: number): number {
    const unloaded = this.#unloaded < 0 ? ASSUMED_LATENCY_MS : this.#unloaded
    return this.inFlight === 0 ? 0 : Math.max(0, this.latency(now)! - LATENCY_MARGIN * unloaded)
  }

  /**
   * The target has asked for calls, which raise the number in flight to `inFlight` regardless of the limit. Unless they
   * are allowed too, no completion would free a slot for the callers that wait.
   */
  allow(inFlight: number): void {
    this.allowed = Math.max(this.allowed, inFlight)
  }

  /** `now`: monotonic ms. */
  began(now: number): void {
    if (this.inFlight === this.#begun.length) this.#grow()
    this.#begun[(this.#first + this.inFlight) & (this.#begun.length - 1)] = now
    if (this.inFlight === 0 && this.#succeeded + this.#errors === 0) this.#since = now
    this.#isFirstAnswer ||= this.inFlight === 0
    if (++this.inFlight > this.#peakInFlight) this.#peakInFlight = this.inFlight
  }

  /** 'overloaded' means rejected for capacity or unanswered. 'unknown' gives no sample. */
  ended(now: number, how: 'answered' | 'overloaded' | 'unknown'): void {
    if (this.inFlight === 0) return
    const took = now - this.#begun[this.#first]!
    this.#first = (this.#first + 1) & (this.#begun.length - 1)
    this.inFlight--
    if (this.allowed > this.limit) this.allowed -= 0.5
    if (how === 'unknown') return
    if (how === 'overloaded') this.#errors++
    else {
      this.#succeeded++
      this.#time += took
      this.#latency = averaged(this.#latency, took)
      this.#unloaded = Math.min(this.#latency, this.#isFirstAnswer ? averaged(this.#unloaded, took) : this.#unloaded)
      this.#isFirstAnswer = false
    }
    const { samples, window } = this.#settings
    const ended = this.#succeeded + this.#errors
    if (ended >= samples && ended >= this.#peakInFlight + this.#surplus && now - this.#since >= window) this.#adapt(now)
  }

  #adapt(now: number): void {
    const { errors, backOff, least, most } = this.#settings
    if (this.#errors > errors * (this.#errors + this.#succeeded)) {
      this.#phase = 'steady'
      this.#limit = Math.min(this.#limit, this.#peakInFlight) * backOff
    } else {
      this.#onWindow(this.#time / this.#succeeded, this.#settings.harmlessLatency + this.roundTrip)
    }
    this.#limit = Math.min(most, Math.max(least, this.#limit))
    const limit = this.#phase === 'steady' ? this.#limit : Math.max(least, this.#limit / 2)
    this.limit = Math.round(limit)
    this.allowed = Math.max(this.limit, Math.min(this.allowed, this.inFlight))
    this.#surplus = this.allowed - this.limit
    this.#since = now
    this.#peakInFlight = this.inFlight
    this.#succeeded = this.#errors = this.#time = 0
  }

  /** `mean` is the window's mean latency in ms. */
  #onWindow(mean: number, harmlessLatency: number): void {
    const { probeEvery } = this.#settings
    if (this.#phase === 'draining' && mean > harmlessLatency) {
      this.#phase = 'measuring'
    } else if (this.#phase === 'measuring' && mean > harmlessLatency) {
      this.#phase = 'steady'
      this.#base = mean
      this.#queued = mean < QUEUE_RATIO * this.#before
      this.#stale = this.#queued ? probeEvery : 0
      this.#steer(this.#before)
    } else if (this.#phase !== 'steady' || mean <= harmlessLatency) {
      this.#phase = 'steady'
      this.#base = mean
      this.#stale = 0
      // Slow start (RFC 5681): while nothing queues, each window that uses the limit doubles it.
      if (2 * this.#peakInFlight >= this.limit) this.#limit *= 2
    } else if (2 * this.#peakInFlight >= this.limit) {
      // Skip the first window, whose calls found the target idle.
      const first = this.#stale === 0 && this.#base === Number.POSITIVE_INFINITY
      const slower = this.#stale >= MIN_PROBE_WINDOWS && mean > PROBE_SLOWDOWN * this.#base
      const probe = this.#stale >= probeEvery || slower || this.#base === Number.POSITIVE_INFINITY
      this.#stale++
      if (first) return
      if (!probe) {
        this.#steer(mean)
        return
      }
      this.#phase = 'draining'
      this.#before = mean
    }
  }

  #widen(): void {
    if (2 * this.#peakInFlight >= this.limit) this.#limit += Math.log10(this.#limit)
  }

  #steer(mean: number): void {
    const step = Math.log10(this.#limit)
    const moving = this.#limit * Math.min(1, (this.#settings.tolerance * this.#base) / mean)
    const queued = this.#limit - moving
    if (queued < 3 * step) this.#widen()
    else if (!this.#queued) return
    else if (queued > 12 * step) this.#limit = Math.max(this.#limit / 2, moving + 6 * step)
    else if (queued > 6 * step) this.#limit -= step
  }

  #grow(): void {
    const { length } = this.#begun
    const begun = new Float64Array(length * 2)
    for (let i = 0; i < length; i++) begun[i] = this.#begun[(this.#first + i) & (length - 1)]!
    this.#begun = begun
    this.#first = 0
  }
}

/** A queue existed if halving the limit cut latency below this fraction, midway between halved and unchanged. */
const QUEUE_RATIO = 0.75
/** A slowdown by this factor triggers an early probe, after a minimum number of windows. */
const PROBE_SLOWDOWN = 1.5
const MIN_PROBE_WINDOWS = 5

function averaged(average: number, sample: number): number {
  return average < 0 ? sample : average + LATENCY_GAIN * (sample - average)
}
