/** Chooses the transport to one peer from the selection matrix and from measurements. */

import { backoff } from '../../base/core/retry.ts'
import { type Estimate, PathStats } from './path-stats.ts'
import { type Path, SCENARIOS, type Scenario, scenarioOf, type Traffic, type Transport } from './scenario.ts'

/** The fraction of cost that another transport must save to justify a switch, about twice the measurement noise. */
const MIN_GAIN = 0.2
/** The minimum time between two switches in one scenario. */
const DWELL_MS = 5_000
/** How long a failed transport is avoided. It doubles with each consecutive failure, up to the maximum. */
const BARRED_MS = 2_000
const MAX_BARRED_MS = 120_000
/** Bytes of real traffic required per byte of bandwidth probing. */
const TRAFFIC_PER_PROBE_BYTE = 16

/** A transport that was not chosen, with the reason. */
export interface Candidate {
  readonly transport: Transport
  /** Expected ms per round trip, or per MiB for bulk traffic. Undefined if not measured. */
  readonly cost: number | undefined
  readonly reason: string
}

export interface Selection {
  readonly scenario: Scenario['name']
  /** Undefined until a candidate has been measured. The open connection is used meanwhile. */
  readonly transport: Transport | undefined
  readonly reason: string
  readonly runnersUp: readonly Candidate[]
}

interface Offer {
  readonly pathStats: PathStats
  /** Recent failures. A long enough run of answered probes resets the count. */
  failures: number
  /** Probes answered since the last failure. */
  answers: number
  /** The transport is avoided until this monotonic time. */
  barredUntil: number
  isConnected: boolean
}

interface Incumbent {
  transport: Transport
  since: number
}

const MEBIBYTE = 2 ** 20
const BULK = SCENARIOS.find(({ name }) => name === 'bulk')!
/** About half a minute of probes. */
const ANSWERS_TO_RESET = 32
/** Standard errors by which two means must differ. Noise alone exceeds this about once in 700 comparisons. */
const MIN_STANDARD_ERRORS = 3

/**
 * Only a transport that has answered probes is chosen. The current one is replaced if it fails or if another is better
 * by `MIN_GAIN`. The matrix's first choice returns once it is nearly as good. Except after a failure, switches are at least
 * `DWELL_MS` apart.
 */
export class TransportSelector {
  readonly #offers = new Map<Transport, Offer>()
  readonly #incumbents = new Map<Scenario['name'], Incumbent>()
  /** Bytes carried under load since the last bandwidth probe. */
  #carried = 0

  /** Makes a transport available. Without a connection it is not chosen, since a new network may block it. */
  offer(transport: Transport, isConnected = true): void {
    const known = this.#offers.get(transport)
    if (known !== undefined) known.isConnected = isConnected
    else {
      const barredUntil = Number.NEGATIVE_INFINITY
      this.#offers.set(transport, { pathStats: new PathStats(), failures: 0, answers: 0, barredUntil, isConnected })
    }
  }

  withdraw(transport: Transport): void {
    this.#offers.delete(transport)
  }

  recordRoundTrip(transport: Transport, ms: number, wasQueued = false): void {
    const offer = this.#offers.get(transport)
    if (offer === undefined) return
    if (++offer.answers === ANSWERS_TO_RESET) offer.failures = 0
    offer.pathStats.recordRoundTrip(ms, wasQueued)
  }

  /** Records that the saturated transport carried `bytes` during the last `ms`. */
  carried(transport: Transport, bytes: number, ms: number, now: number): void {
    this.#offers.get(transport)?.pathStats.carried(bytes, ms, now)
    this.#carried += bytes
  }

  /** Records a bandwidth probe. */
  recordProbe(transport: Transport, bytes: number, ms: number, now: number): void {
    this.#offers.get(transport)?.pathStats.recordProbe(bytes, ms, now)
  }

  /**
   * Returns a bulk transport with unknown throughput, once `TRAFFIC_PER_PROBE_BYTE` times the probe size `bytes` has been carried. This
   * spends the probing budget, so the caller should probe it.
   */
  nextToProbe(bytes: number, now: number): Transport | undefined {
    if (this.#carried < bytes * TRAFFIC_PER_PROBE_BYTE) return undefined
    const { transports } = BULK
    const known = (transport: Transport): boolean => this.#cost(transport, BULK, now) !== undefined
    const unknown = transports.find((transport) => this.#isOpen(transport, now) && !known(transport))
    if (unknown === undefined || !transports.some(known)) return undefined
    this.#carried = 0
    return unknown
  }

  /** The best recent throughput of any transport, in bytes per ms. It is 0 if there is none. */
  bestThroughput(now: number): number {
    return Math.max(0, ...this.#offers.values().map(({ pathStats }) => pathStats.throughput(now) ?? 0))
  }

  /** Records a failure and avoids the transport for a while. */
  failed(transport: Transport, now: number): void {
    const offer = this.#offers.get(transport)
    if (offer === undefined) return
    offer.answers = 0
    offer.barredUntil = now + backoff(BARRED_MS, offer.failures++, MAX_BARRED_MS)
  }

  /** Whether the transport is in backoff after a failure. */
  isBarred(transport: Transport, now: number): boolean {
    return now < (this.#offers.get(transport)?.barredUntil ?? 0)
  }

  /** The mean round-trip time in ms, or undefined until there are enough samples. */
  roundTrip(transport: string | undefined): number | undefined {
    return this.#offers.get(transport as Transport)?.pathStats.expected?.mean
  }

  /** Whether at least one in 32 round trips on any stream transport waited for a retransmission. */
  get lossy(): boolean {
    for (const [transport, { pathStats }] of this.#offers) {
      if (transport !== 'datagram' && pathStats.delayed >= 1 / 32) return true
    }
    return false
  }

  choose(traffic: Traffic, path: Path, now: number): Transport | undefined {
    const scenario = scenarioOf(traffic, path)
    const best = this.#best(scenario, now)
    if (best !== undefined && best !== this.#incumbents.get(scenario.name)?.transport)
      this.#incumbents.set(scenario.name, { transport: best, since: now })
    return best
  }

  /** Returns what `choose` would select and why, without changing state. */
  explain(traffic: Traffic, path: Path, now: number): Selection {
    const scenario = scenarioOf(traffic, path)
    const transport = this.#best(scenario, now)
    const runnersUp = scenario.transports
      .filter((candidate) => candidate !== transport)
      .map((candidate) => this.#against(candidate, scenario, now))
    const cost = transport && this.#cost(transport, scenario, now)?.mean
    const measured = cost === undefined ? '' : ` (${formatCost(cost, scenario)})`
    const [preferred] = scenario.transports
    const why = transport === undefined || transport === preferred ? scenario.why : `better than ${preferred} now`
    return { scenario: scenario.name, transport, reason: `${scenario.when}: ${why}${measured}`, runnersUp }
  }

  #best(scenario: Scenario, now: number): Transport | undefined {
    const incumbent = this.#incumbents.get(scenario.name)
    const open = scenario.transports.filter((transport) => this.#isOpen(transport, now))
    if (incumbent === undefined || !open.includes(incumbent.transport))
      return this.#cheapest(open, open[0], scenario, now)
    const { transport, since } = incumbent
    if (now - since < DWELL_MS) return transport
    const best = this.#cheapest(open, transport, scenario, now)
    return best === transport && this.#equals(open[0]!, transport, scenario, now) ? open[0] : best
  }

  /**
   * Whether the preferred transport is nearly as good as the current one. The margin is half of `MIN_GAIN`, which prevents
   * flapping.
   */
  #equals(preferred: Transport, present: Transport, scenario: Scenario, now: number): boolean {
    const [there, here] = [this.#cost(preferred, scenario, now), this.#cost(present, scenario, now)]
    if (there === undefined || here === undefined) return false
    return there.mean <= here.mean * (1 + MIN_GAIN / 2)
  }

  /** Returns `present` unless another transport is significantly better. */
  #cheapest(
    open: readonly Transport[],
    present: Transport | undefined,
    scenario: Scenario,
    now: number
  ): Transport | undefined {
    const paid = present && this.#cost(present, scenario, now)
    if (paid === undefined) return present
    let best = present
    let least = Number.POSITIVE_INFINITY
    for (const transport of open) {
      const cost = this.#cost(transport, scenario, now)
      if (transport === present || cost === undefined || cost.mean >= least || !this.#beats(cost, paid)) continue
      best = transport
      least = cost.mean
    }
    return best
  }

  #beats(cost: Estimate, present: Estimate): boolean {
    const gained = present.mean - cost.mean
    return gained > present.mean * MIN_GAIN && gained > MIN_STANDARD_ERRORS * Math.hypot(cost.error, present.error)
  }

  #cost(transport: Transport, { name }: Scenario, now: number): Estimate | undefined {
    const pathStats = this.#offers.get(transport)?.pathStats
    if (name !== 'bulk') return pathStats?.expected
    const throughput = pathStats?.throughput(now)
    return throughput === undefined ? undefined : { mean: MEBIBYTE / throughput, error: 0 }
  }

  #isOpen(transport: Transport, now: number): boolean {
    const offer = this.#offers.get(transport)
    if (!offer?.isConnected || now < offer.barredUntil) return false
    return offer.pathStats.proven && (offer.failures === 0 || offer.answers > 0)
  }

  #against(transport: Transport, scenario: Scenario, now: number): Candidate {
    const offer = this.#offers.get(transport)
    const cost = this.#cost(transport, scenario, now)?.mean
    if (offer === undefined) return { transport, cost, reason: 'not offered by both sides' }
    if (now < offer.barredUntil) {
      return { transport, cost, reason: `failed, next attempt in ${Math.ceil(offer.barredUntil - now)} ms` }
    }
    if (offer.failures > 0 && offer.answers === 0)
      return { transport, cost, reason: 'failed, and has not answered since' }
    if (!offer.pathStats.proven || cost === undefined) return { transport, cost, reason: 'not measured yet' }
    if (!offer.isConnected) return { transport, cost, reason: 'not connected' }
    return { transport, cost, reason: `${formatCost(cost, scenario)}: not enough gain to switch` }
  }
}

function formatCost(cost: number, { name }: Scenario): string {
  return name === 'bulk' ? `${(1_000 / cost).toFixed(1)} MiB/s` : `${cost.toFixed(2)} ms round trip`
}
