import { type Estimate, PathStats } from './path-stats.ts'
import { type Path, SCENARIOS, type Scenario, scenarioOf, type Traffic, type Transport } from './scenario.ts'

export interface SelectorSettings {
  /** Share of its cost that another transport must save to be worth a change. 0.2: a guess, twice what windows of one transport differ by. */
  gain: number
  /** ms between two changes of one scenario's transport. 5,000: a guess. */
  dwell: number
  /** ms for which a transport that failed is not taken, doubling with each failure in a row up to the most. Guesses. */
  barred: number
  mostBarred: number
  /** Bytes carried for each that is spent on finding out what carries more. 16: a guess. */
  share: number
}

const SELECTOR_DEFAULTS: SelectorSettings = {
  gain: 0.2,
  dwell: 5_000,
  barred: 2_000,
  mostBarred: 120_000,
  share: 16
}

/** What speaks for or against one transport. */
export interface Candidate {
  readonly transport: Transport
  /** Expected ms: of a round trip, or of a mebibyte where much is to be carried; undefined where it was never measured. */
  readonly cost: number | undefined
  readonly reason: string
}

export interface Selection {
  readonly scenario: Scenario['name']
  /** Undefined while nothing that the scenario would take is proven: then it is whatever connection is open. */
  readonly transport: Transport | undefined
  readonly reason: string
  readonly runnersUp: readonly Candidate[]
}

interface Offer {
  readonly experience: PathStats
  /** In a row: less than `FORGIVEN` answers came between two. */
  failures: number
  /** Since the last failure. */
  answers: number
  /** Monotonic ms until which it is not taken. */
  barredUntil: number
}

interface Incumbent {
  transport: Transport
  since: number
}

const MEBIBYTE = 2 ** 20
const BULK = SCENARIOS.find(({ name }) => name === 'bulk')!
/** Answers after which a failure counts for nothing. A guess: half a minute of probes. */
const FORGIVEN = 32
/** Standard errors by which two means have to differ: what scatters changes nothing. A guess: chance alone gives as much once in 700 looks. */
const CERTAIN = 3

/**
 * Which transport messages take to one peer. The matrix says which there are to choose from and which is first; what was
 * measured overrules it. Invariants: only what has proved that it carries something is chosen; what is in use is left only for
 * one that is better by `gain`, or when it failed, and for a better one not twice within `dwell`.
 */
export class TransportSelector {
  readonly #settings: SelectorSettings
  readonly #offers = new Map<Transport, Offer>()
  readonly #incumbents = new Map<Scenario['name'], Incumbent>()
  /** Bytes that were carried under load since a throughput was last worth measuring. */
  #carried = 0

  constructor(settings: Partial<SelectorSettings> = {}) {
    this.#settings = { ...SELECTOR_DEFAULTS, ...settings }
  }

  /** The peer can be reached that way. */
  offer(transport: Transport): void {
    if (!this.#offers.has(transport)) {
      const experience = new PathStats()
      this.#offers.set(transport, { experience, failures: 0, answers: 0, barredUntil: Number.NEGATIVE_INFINITY })
    }
  }

  withdraw(transport: Transport): void {
    this.#offers.delete(transport)
  }

  tripped(transport: Transport, ms: number): void {
    const offer = this.#offers.get(transport)
    if (offer === undefined) return
    if (++offer.answers === FORGIVEN) offer.failures = 0
    offer.experience.tripped(ms)
  }

  /** `bytes` that took the last `ms`, while more waited all the time. */
  carried(transport: Transport, bytes: number, ms: number, now: number): void {
    this.#offers.get(transport)?.experience.carried(bytes, ms, now)
    this.#carried += bytes
  }

  /** So many bytes were sent that way to see how long that takes. */
  weighed(transport: Transport, bytes: number, ms: number, now: number): void {
    this.#offers.get(transport)?.experience.weighed(bytes, ms, now)
  }

  /**
   * What may carry more than that which large data takes, and nobody knows; undefined while not `share` times the `bytes` were
   * carried that it would take to find out. Asked once, it is to be measured.
   */
  unweighed(bytes: number, now: number): Transport | undefined {
    if (this.#carried < bytes * this.#settings.share) return undefined
    const { transports } = BULK
    const known = (transport: Transport): boolean => this.#cost(transport, BULK, now) !== undefined
    const unknown = transports.find((transport) => this.#isOpen(transport, now) && !known(transport))
    if (unknown === undefined || !transports.some(known)) return undefined
    this.#carried = 0
    return unknown
  }

  /** It did not carry what it was given: others are taken for a while. */
  failed(transport: Transport, now: number): void {
    const offer = this.#offers.get(transport)
    if (offer === undefined) return
    const { barred, mostBarred } = this.#settings
    offer.answers = 0
    offer.barredUntil = now + Math.min(mostBarred, barred * 2 ** Math.min(offer.failures++, 16))
  }

  /** It has failed, and is not to be tried yet. */
  isBarred(transport: Transport, now: number): boolean {
    return now < (this.#offers.get(transport)?.barredUntil ?? 0)
  }

  /** Expected ms of a round trip; undefined until proven. */
  roundTrip(transport: string | undefined): number | undefined {
    return this.#offers.get(transport as Transport)?.experience.expected?.mean
  }

  /** Whether streams to the peer wait for retransmissions: one in thirty-two round trips did, on any of them. */
  get lossy(): boolean {
    for (const [transport, { experience }] of this.#offers) {
      if (transport !== 'datagram' && experience.delayed >= 1 / 32) return true
    }
    return false
  }

  choose(traffic: Traffic, path: Path, now: number): Transport | undefined {
    const scenario = scenarioOf(traffic, path)
    const best = this.#best(scenario, now)
    const incumbent = this.#incumbents.get(scenario.name)
    if (best === undefined) return undefined
    if (incumbent === undefined) this.#incumbents.set(scenario.name, { transport: best, since: now })
    else if (incumbent.transport !== best) {
      incumbent.transport = best
      incumbent.since = now
    }
    return best
  }

  /** What `choose` would say now, and why. Changes nothing. */
  explain(traffic: Traffic, path: Path, now: number): Selection {
    const scenario = scenarioOf(traffic, path)
    const transport = this.#best(scenario, now)
    const runnersUp = scenario.transports
      .filter((candidate) => candidate !== transport)
      .map((candidate) => this.#against(candidate, scenario, now))
    const cost = transport && this.#cost(transport, scenario, now)?.mean
    const measured = cost === undefined ? '' : ` (${shown(cost, scenario)})`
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
    if (now - since < this.#settings.dwell) return transport
    const best = this.#cheapest(open, transport, scenario, now)
    return best === transport && this.#equals(open[0]!, transport, scenario, now) ? open[0] : best
  }

  /** Whether the matrix decides: the one that it prefers is hardly worse. Half of what it takes to leave that one, so that nothing flaps. */
  #equals(preferred: Transport, present: Transport, scenario: Scenario, now: number): boolean {
    const [there, here] = [this.#cost(preferred, scenario, now), this.#cost(present, scenario, now)]
    if (there === undefined || here === undefined) return false
    return there.mean <= here.mean * (1 + this.#settings.gain / 2)
  }

  /** `present`, unless another is known to be better by enough. */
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
    return gained > present.mean * this.#settings.gain && gained > CERTAIN * Math.hypot(cost.error, present.error)
  }

  #cost(transport: Transport, { name }: Scenario, now: number): Estimate | undefined {
    const experience = this.#offers.get(transport)?.experience
    if (name !== 'bulk') return experience?.expected
    const throughput = experience?.throughput(now)
    return throughput === undefined ? undefined : { mean: MEBIBYTE / throughput, error: 0 }
  }

  #isOpen(transport: Transport, now: number): boolean {
    const offer = this.#offers.get(transport)
    if (offer === undefined || now < offer.barredUntil) return false
    return offer.experience.proven && (offer.failures === 0 || offer.answers > 0)
  }

  #against(transport: Transport, scenario: Scenario, now: number): Candidate {
    const offer = this.#offers.get(transport)
    const cost = this.#cost(transport, scenario, now)?.mean
    if (offer === undefined) return { transport, cost, reason: 'not offered by both sides' }
    if (now < offer.barredUntil) {
      return { transport, cost, reason: `failed, tried again in ${Math.ceil(offer.barredUntil - now)} ms` }
    }
    if (offer.failures > 0 && offer.answers === 0)
      return { transport, cost, reason: 'failed, and no answer came since' }
    if (!offer.experience.proven || cost === undefined) return { transport, cost, reason: 'not measured yet' }
    return { transport, cost, reason: `${shown(cost, scenario)}: not better by enough` }
  }
}

function shown(cost: number, { name }: Scenario): string {
  return name === 'bulk' ? `${(1_000 / cost).toFixed(1)} MiB/s` : `${cost.toFixed(2)} ms round trip`
}
