/** Estimates the round-trip time of a path from samples that also contain queueing and processing delays. */

import { isNearer, LAN_MS } from './locality.ts'

/** Samples count for this long, and the latest few count at any age. */
const WINDOW_MS = 120_000
const MIN_KEPT = 8
const MAX_KEPT = 256
/** The samples, and the time that they must span, before a longer path is believed. */
const STEP_SAMPLES = 8
const STEP_MS = 4_500
/** The samples after which a first estimate is settled: if they are the lowest and agree, and in any case. */
const AGREEING_SAMPLES = 3
const AGREEMENT = 1.2

/** What else may have delayed a sample: nothing known, a busy CPU at either end, or a backlog on the link. */
export type Disturbance = 'none' | 'cpu' | 'backlog'

/**
 * How many times a step must exceed the spread of its samples. A busy CPU adds a delay that varies about as much as it
 * is long. A standing queue can be as steady as a long path, so it proves nothing.
 */
const STEP_TO_SPREAD = { none: 1.5, cpu: 6, backlog: Number.POSITIVE_INFINITY } as const

export type Bound = 'lower' | 'upper'

interface Sample {
  readonly ms: number
  readonly at: number
  readonly disturbance: Disturbance
}

/**
 * A windowed minimum filter with step detection. Noise only ever adds to a sample, so the estimate falls at once. It
 * rises when the lowest sample leaves the window, or sooner if the latest samples agree on a longer path.
 */
export class RoundTripFilter {
  /** The estimate in ms. Undefined before the first sample. */
  ms: number | undefined
  /** The estimate is more than a first guess, which the load of starting and joining often inflates. */
  isSettled = false
  #samples: Sample[] = []

  get samples(): number {
    return this.#samples.length
  }

  /**
   * Bounds the round trip by the latest samples, for a decision that must not rest on a lucky or outdated one. `upper` is
   * their median. `lower` is at least `ms`, and rises before it if they all show a longer path despite their noise.
   */
  bound(side: Bound): number | undefined {
    if (!this.isSettled) return undefined
    const latest = this.#samples.slice(-STEP_SAMPLES)
    const sorted = latest.map(({ ms }) => ms).sort((a, b) => a - b)
    const median = sorted[sorted.length >> 1]!
    if (side === 'upper') return median
    const isQueued = latest.some(({ disturbance }) => disturbance === 'backlog')
    return Math.max(this.ms!, isQueued ? 0 : sorted[0]! - (median - sorted[0]!))
  }

  /** The latest sample suggests a longer path, which only further samples can confirm. */
  get isInDoubt(): boolean {
    const latest = this.#samples.at(-1)
    return latest !== undefined && latest.disturbance !== 'backlog' && this.#exceeds(latest.ms)
  }

  /** `now` is in monotonic ms. */
  add(ms: number, now: number, disturbance: Disturbance = 'none'): void {
    const samples = this.#samples
    samples.push({ ms, at: now, disturbance })
    while (samples.length > MAX_KEPT || (samples.length > MIN_KEPT && now - samples[0]!.at > WINDOW_MS)) samples.shift()
    this.#samples = this.#afterStep(now) ?? samples
    this.ms = Math.min(...this.#samples.map((sample) => sample.ms))
    this.isSettled ||= this.ms <= LAN_MS || this.samples >= MIN_KEPT || this.#agrees(this.ms)
  }

  #agrees(lowest: number): boolean {
    return this.#samples.filter(({ ms }) => ms <= AGREEMENT * lowest).length >= AGREEING_SAMPLES
  }

  #exceeds(ms: number): boolean {
    return this.ms !== undefined && isNearer(Math.max(this.ms, LAN_MS), ms)
  }

  /** The latest samples, if they show a longer path. */
  #afterStep(now: number): Sample[] | undefined {
    const last = this.samples - STEP_SAMPLES
    const from = this.#samples.findLastIndex(({ at }, index) => index <= last && now - at >= STEP_MS)
    if (from < 0) return undefined
    const recent = this.#samples.slice(from)
    const sorted = recent.map(({ ms }) => ms).sort((a, b) => a - b)
    const lowest = sorted[0]!
    if (!this.#exceeds(lowest)) return undefined
    // One outlier, such as a retransmission, does not count.
    const spread = sorted.at(-2)! - lowest
    const step = lowest - this.ms!
    return recent.every(({ disturbance }) => spread < step / STEP_TO_SPREAD[disturbance]) ? recent : undefined
  }
}
