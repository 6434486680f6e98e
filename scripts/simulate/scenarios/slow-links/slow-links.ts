/**
 * Sends payloads of any size across one node's link of 256 kbit/s to 1 Gbit/s, with up to 600 ms of round trip.
 *
 * Without faults, every call succeeds with default options and runs its handler once. Small requests succeed beside it,
 * no peer is declared dead, and the link carries little more than the payloads. Then a router forgets its connections
 * during further transfers. Its node is soon reachable again, every call settles, and no accepted payload is lost.
 */

import type { Agent } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import { anyLink, type DrawnLink } from '../../link-faults.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { TrackedPromise } from '../../tracked-promise.ts'
import type { Scenario } from '../types.ts'
import { type CallKind, type CallKinds, JOBS, MESSAGES, PIPELINES, RAFT, TOPICS } from './calls.ts'
import { Payloads } from './payloads.ts'

/** The node behind the slow link, and the node at the other end of its calls. */
const HOME = 0
const CLOUD = 1

/** The default of `limits.messageBytes`. */
const MESSAGE_BYTES = 2 ** 24
/** Allowed for the headers and acknowledgements of one call. */
const HEADER_BYTES = 2_048
const MAX_OVERHEAD = 1.2
/** Time for opening links, growing windows and answering calls that run one after another. */
const SLACK = { ms: 3_000, roundTrips: 12, roundTripsPerCall: 2 }
/** Packet loss during the first transfer. TCP repairs it, so it counts as no fault. */
const LOSSES = [0, 0, 0, 0, 0.01, 0.03]
/** The share of runs with a payload of the largest size. At the lowest rate, it takes nine virtual minutes. */
const LARGEST_SHARE = 0.05
/** Other runs send at most this much, which exceeds every default timeout on a slow link. */
const USUAL = { bytes: 2 ** 22, seconds: 45 }

/** Long enough for an election, and for a needless retry to show. */
const QUIET_MS = 6_000
const PING_INTERVAL_MS = 1_000
/** The default request timeout. It follows progress, so a request that waits behind a transfer would still succeed. */
const MAX_PING_MS = 5_000
const SETTLE_MS = 120_000
/** After a reset, a node dials again and its peers test their old connections within this time. */
const RECONNECT = { ms: 3_000, roundTrips: 5 }

interface Transfer {
  readonly id: number
  readonly call: TrackedPromise<unknown>
}

class SlowLinkRun {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #kind: CallKind
  readonly #link: DrawnLink
  readonly #payloads: Payloads
  /** The run's draws, for the report of a violation. */
  readonly #drawn: Record<string, unknown>
  readonly #pingers: Agent[] = []
  readonly #departures: object[] = []
  #call!: (id: number) => Promise<unknown>

  constructor(sim: SimulationRun, mesh: Mesh, name: string, kind: CallKind) {
    this.#sim = sim
    this.#mesh = mesh
    this.#kind = kind
    this.#link = anyLink(sim.chance)
    this.#payloads = new Payloads(sim)
    this.#drawn = { kind: name, ...this.#link }
  }

  async start(): Promise<void> {
    const mesh = this.#mesh
    mesh.setLink(HOME, this.#link)
    for (const i of [HOME, CLOUD]) {
      this.#pingers[i] = await mesh.run(mesh.nodes[i]!.agent(`pinger-${i}`, { handle: { ping: () => null } }))
    }
    for (const i of mesh.nodes.keys()) void this.#watchDepartures(i)
    await mesh.advance(QUIET_MS)
    const [i, j] = this.#sim.chance.shuffled([HOME, CLOUD]) as [number, number]
    this.#drawn['caller'] = i === HOME ? 'home' : 'cloud'
    const nodes = { from: mesh.nodes[i]!, to: mesh.nodes[j]!, other: mesh.nodes.at(-1)! }
    const caller = await mesh.run(nodes.from.agent('caller'))
    this.#call = await mesh.run(this.#kind.open({ ...nodes, caller, payloads: this.#payloads }))
    await mesh.advance(QUIET_MS)
  }

  async transferWithoutFaults(): Promise<void> {
    const mesh = this.#mesh
    const pings: TrackedPromise<unknown>[] = []
    const ping = (): void => void pings.push(...this.#ping())
    const idle = await this.#measure(() => this.#wait(QUIET_MS, ping))
    const sizes = this.#sim.chance.happens(LARGEST_SHARE) ? [this.#largest] : this.#anySizes(USUAL.seconds)
    const loss = (this.#drawn['loss'] = this.#sim.chance.pick(LOSSES))
    mesh.setLink(HOME, { ...this.#link, loss })
    let transfers: Transfer[] = []
    const busy = await this.#measure(async () => {
      transfers = this.#begin(sizes)
      await this.#settle(transfers, true, ping)
      await this.#wait(QUIET_MS, ping)
    })
    await this.#sim.ended(mesh, pings, 'every call settles')
    mesh.setLink(HOME, this.#link)

    this.#must(this.#departures.length === 0, 'no live peer is declared dead', { departures: this.#departures })
    this.#checkDelivered(transfers, 'without faults, a call succeeds with default options')
    this.#checkResolved(pings, 'small requests succeed beside a transfer')
    const payload = sizes.reduce((sum, size) => sum + size, 0) * this.#crossings
    const background = (idle.bytes * busy.ms) / idle.ms
    const allowed = MAX_OVERHEAD * (payload + background + sizes.length * this.#crossings * HEADER_BYTES)
    this.#must(busy.bytes <= allowed, 'nothing is sent again while its link lives', { payload, background, ...busy })
    if (loss > 0) return
    this.#checkDuration(transfers, busy.ms - QUIET_MS)
    for (const { what, began, took } of pings) {
      this.#must(took <= MAX_PING_MS, 'small requests do not wait for a transfer', { what, began, took })
    }
  }

  async transferThroughReset(): Promise<void> {
    const mesh = this.#mesh
    const { chance } = this.#sim
    const roundTrip = this.#roundTrip
    const transfers = this.#begin(this.#anySizes(USUAL.seconds / 10))
    await mesh.advance(chance.between(0, roundTrip + this.#duration(transfers)))
    this.#sim.faults++
    mesh.forgetConnections(chance.pick([HOME, HOME, CLOUD]))
    await mesh.advance(RECONNECT.ms + RECONNECT.roundTrips * roundTrip)
    const pings = this.#ping()
    await this.#sim.ended(mesh, pings, 'every call settles')
    this.#checkResolved(pings, 'a node is reachable soon after it dials again')
    await this.#settle(transfers, !this.#kind.isLossy)
  }

  async transferAfterFaults(): Promise<void> {
    await this.#mesh.advance(QUIET_MS)
    const transfers = this.#begin([HEADER_BYTES])
    await this.#settle(transfers, true)
    this.#checkDelivered(transfers, 'calls succeed after the faults')
  }

  get #largest(): number {
    return (this.#kind.maxBytes ?? MESSAGE_BYTES) - HEADER_BYTES
  }

  get #roundTrip(): number {
    return 2 * this.#link.latency[1]
  }

  get #crossings(): number {
    return this.#kind.crossings ?? 1
  }

  /** Draws one large payload or many smaller ones, which together take up to `seconds` to upload. */
  #anySizes(seconds: number): number[] {
    const { chance } = this.#sim
    const total = Math.min(USUAL.bytes, (this.#link.bandwidth.up * seconds) / this.#crossings)
    const count = chance.pick([1, 1, 4, 30])
    const most = Math.min(this.#largest, total / count)
    return Array.from({ length: count }, () =>
      Math.floor(chance.happens(0.2) ? chance.magnitude(4, most) : chance.between(most / 4, most))
    )
  }

  #begin(sizes: readonly number[]): Transfer[] {
    this.#drawn['sizes'] = `${sizes.length} of up to ${Math.max(...sizes)} bytes`
    return sizes.map((size) => {
      const id = this.#payloads.create(size)
      return { id, call: this.#sim.watch(this.#mesh, `payload ${id} of ${size} bytes`, this.#call(id)) }
    })
  }

  /** The ms that the payloads take in the link's slower direction. */
  #duration(transfers: readonly Transfer[]): number {
    const bytes = transfers.reduce((sum, { id }) => sum + this.#payloads.bytes(id).length, 0)
    return (1_000 * bytes * this.#crossings) / this.#link.bandwidth.up
  }

  /** Waits until each call has settled and, with `mustArrive`, the payload of each resolved call has arrived. */
  async #settle(transfers: readonly Transfer[], mustArrive: boolean, meanwhile = (): void => {}): Promise<void> {
    const end = this.#mesh.now + MAX_OVERHEAD * this.#duration(transfers) + SETTLE_MS
    for (const { id, call } of transfers) {
      while (call.ended === undefined || (mustArrive && call.resolved && this.#payloads.arrivals(id) === 0)) {
        const invariant = call.resolved ? 'the payload of a resolved call arrives' : 'every call settles'
        this.#must(this.#mesh.now < end, invariant, { what: call.what })
        await this.#wait(PING_INTERVAL_MS, meanwhile)
      }
    }
  }

  async #wait(ms: number, meanwhile: () => void): Promise<void> {
    for (let waited = 0; waited < ms; waited += PING_INTERVAL_MS) {
      meanwhile()
      await this.#mesh.advance(PING_INTERVAL_MS)
    }
  }

  /** Sends a small request in each direction. */
  #ping(): TrackedPromise<unknown>[] {
    return this.#pingers.map((pinger, i) => {
      const target = `pinger-${i === HOME ? CLOUD : HOME}`
      return this.#sim.watch(this.#mesh, `ping ${target}`, pinger.request(target, null, { type: 'ping' }))
    })
  }

  /** Counts the bytes that cross the slow link during `work`, in both directions. */
  async #measure(work: () => Promise<void>): Promise<{ ms: number; bytes: number; byProtocol: object }> {
    const { now, trace } = this.#mesh
    const first = trace.lines.length
    await work()
    const byProtocol: Record<string, number> = {}
    let bytes = 0
    for (const line of trace.lines.slice(first)) {
      const [, from, to, event, protocol = '', length] = line.split(' ')
      if ((event !== 'data' && event !== 'broadcast') || ![from, to].includes(`node-${HOME}`)) continue
      byProtocol[protocol] = (byProtocol[protocol] ?? 0) + Number(length)
      bytes += Number(length)
    }
    return { ms: this.#mesh.now - now, bytes, byProtocol }
  }

  async #watchDepartures(i: number): Promise<void> {
    for await (const event of this.#mesh.nodes[i]!.events()) {
      if (event.kind === 'peer-left') this.#departures.push({ at: this.#mesh.now, seenBy: i, name: event.name })
    }
  }

  #checkDuration(transfers: readonly Transfer[], took: number): void {
    const roundTrips = SLACK.roundTrips + SLACK.roundTripsPerCall * transfers.length
    const allowed = MAX_OVERHEAD * this.#duration(transfers) + SLACK.ms + roundTrips * this.#roundTrip
    this.#must(took <= allowed, "a transfer uses the link's rate", { took, allowed })
  }

  #checkDelivered(transfers: readonly Transfer[], invariant: string): void {
    for (const { id, call } of transfers) {
      this.#checkResolved([call], invariant)
      const runs = this.#payloads.arrivals(id)
      this.#must(runs === 1, 'without faults, a handler runs once', { what: call.what, runs })
    }
  }

  #checkResolved(calls: readonly TrackedPromise<unknown>[], invariant: string): void {
    for (const { what, began, took, error } of calls) {
      this.#must(error === undefined, invariant, { what, began, took, code: error?.code, message: error?.message })
    }
  }

  #must(holds: boolean, invariant: string, details: object): void {
    this.#sim.must(holds, invariant, { ...this.#drawn, resets: this.#sim.faults, ...details })
  }
}

const scenario = (name: string, kinds: CallKinds): Scenario => ({
  name: `slow-link-${name}`,
  async play(sim) {
    const [label, kind] = sim.chance.pick(Object.entries(kinds))
    const voters = kind.needsVoters ? sim.chance.pick([[2], [1, 2, 3]]) : []
    const nodes = Math.max(2, ...voters) + 1
    const mesh = await sim.mesh({ nodes, controlPlane: { voters }, disks: true, latency: [0.1, 0.5] })
    const run = new SlowLinkRun(sim, mesh, label, kind)
    await run.start()
    await run.transferWithoutFaults()
    for (let resets = 0; resets < 2; resets++) await run.transferThroughReset()
    await run.transferAfterFaults()
  }
})

export const slowLinks: readonly Scenario[] = [
  scenario('messages', MESSAGES),
  scenario('topics', TOPICS),
  scenario('pipelines', PIPELINES),
  scenario('raft', RAFT),
  scenario('jobs', JOBS)
]
