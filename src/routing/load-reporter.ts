/** Publishes this node's event-loop utilization, so that routers prefer idle nodes. */

import type { Clock, RandomSource, Timer } from '../base/ports.ts'
import type { Membership } from '../membership/types.ts'

/** The minimum sampling interval, and the smallest change that is published. Routing needs only the long-term load. */
const MIN_INTERVAL_MS = 2_000
const STEP = 0.1
/** Where every node forwards every report, changes below this load are left out. Routers act only on high loads. */
const MIN_GOSSIPED_LOAD = 0.6
/** The interval grows with the mesh, so all nodes together publish at most about ten reports a second. */
const INTERVAL_PER_MEMBER_MS = 100
/** In a larger mesh a report would be outdated, and forwarding the reports would keep a busy mesh busy. */
const MAX_REPORTING_MEMBERS = 200

interface LoadReporterComponents {
  membership: Membership
  clock: Clock
  rng: Pick<RandomSource, 'random'>
  /** The process's cumulative busy time in ms. */
  busy(): number
  hasAgents(): boolean
}

/** Load ranges from 0 (idle) to 1 (saturated). */
export class LoadReporter {
  readonly #components: LoadReporterComponents
  #published = 0
  #timer: Timer | undefined

  constructor(components: LoadReporterComponents) {
    this.#components = components
  }

  start(): void {
    const { clock, busy, rng } = this.#components
    this.#sample(clock.monotonic(), busy(), 0.75 + 0.5 * rng.random())
  }

  /** Measures from `since` until the interval has passed. The mesh, and with it the interval, may grow meanwhile. */
  #sample(since: number, busyBefore: number, jitter: number): void {
    const { membership, clock, busy, hasAgents } = this.#components
    const members = [...Iterator.from(membership.members()).take(MAX_REPORTING_MEMBERS + 1)].length
    const elapsed = clock.monotonic() - since
    const left = Math.max(MIN_INTERVAL_MS, INTERVAL_PER_MEMBER_MS * members) * jitter - elapsed
    if (left > INTERVAL_PER_MEMBER_MS) {
      const toSecond = clock.align?.(1_000) ?? left
      const delay = toSecond + 1_000 * Math.max(0, Math.ceil((left - toSecond) / 1_000))
      this.#timer = clock.after(delay, () => this.#sample(since, busyBefore, jitter))
      return
    }
    const measured = Math.round(Math.min(1, (busy() - busyBefore) / elapsed) * 100) / 100
    const load = members > MAX_REPORTING_MEMBERS ? 0 : measured
    const isHigh = (load >= MIN_GOSSIPED_LOAD && hasAgents()) || this.#published >= MIN_GOSSIPED_LOAD
    if ((!membership.partial || isHigh) && Math.abs(load - this.#published) >= STEP) {
      this.#published = load
      membership.set('load', load)
    }
    this.start()
  }

  stop(): void {
    this.#timer?.cancel()
  }
}
