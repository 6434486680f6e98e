/** Slow links, long links and routers that forget their connections. */

import type { LinkConditions } from '../../src/testing/index.ts'
import { SeededRandom } from './seeded-random.ts'

/** 256 kbit/s and 1 Gbit/s, in bytes per second. */
const MIN_RATE = 32_000
const MAX_RATE = 125_000_000
const MAX_ROUND_TRIP_MS = 600

/** The share of runs with link faults. The others keep a fast network, on which more happens between two faults. */
const RUN_SHARE = 1 / 3

export interface DrawnLink {
  readonly bandwidth: { up: number; down: number }
  readonly latency: readonly [min: number, max: number]
}

/** Draws a link from the supported range, with extra weight on its ends. */
export function anyLink(chance: SeededRandom): DrawnLink {
  const up = Math.round(
    chance.pick([MIN_RATE, MAX_RATE, chance.magnitude(MIN_RATE, MAX_RATE), chance.magnitude(MIN_RATE, 40 * MIN_RATE)])
  )
  const delay = Math.round(chance.happens(0.3) ? MAX_ROUND_TRIP_MS / 2 : chance.magnitude(1, MAX_ROUND_TRIP_MS / 2))
  return { bandwidth: { up, down: Math.min(MAX_RATE, up * chance.pick([1, 1, 8])) }, latency: [0.9 * delay, delay] }
}

interface Network<Host> {
  setLink(host: Host, conditions: LinkConditions): void
  forgetConnections(host: Host): void
}

/** Adds link faults to a scenario's other faults. It has its own random stream, so it does not shift their draws. */
export class LinkFaults<Host> {
  readonly #network: Network<Host>
  readonly #chance: SeededRandom
  readonly #isEnabled: boolean
  readonly #slowed = new Set<Host>()

  constructor(network: Network<Host>, seed: number) {
    this.#network = network
    this.#chance = new SeededRandom(`${seed}/links`)
    this.#isEnabled = this.#chance.happens(RUN_SHARE)
  }

  /** Hits one of the hosts, if this run has link faults. */
  inject(hosts: readonly Host[]): void {
    if (!this.#isEnabled || hosts.length === 0) return
    const host = this.#chance.pick(hosts)
    if (this.#chance.happens(0.5)) this.#network.forgetConnections(host)
    else {
      this.#slowed.add(host)
      this.#network.setLink(host, anyLink(this.#chance))
    }
  }

  heal(): void {
    for (const host of this.#slowed) this.#network.setLink(host, {})
    this.#slowed.clear()
  }
}
