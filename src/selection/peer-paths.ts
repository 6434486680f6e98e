import type { Lane } from '../../protocols/framing/constants.ts'
import { PROTOCOL } from '../../protocols/point-to-point/constants.ts'
import type { Clock, Host } from '../base/ports.ts'
import type { StreamLink } from '../links/link.ts'
import type { LinkTable } from '../links/link-table.ts'
import { probeBandwidth } from '../links/probe-bandwidth.ts'
import type { DecisionLog } from './core/decision-log.ts'
import type { Distance } from './core/distance.ts'
import { ProbeScheduler } from './core/probe-scheduler.ts'
import { LARGE, type Path, scenarioOf, type Traffic } from './core/scenario.ts'
import { type Selection, TransportSelector } from './core/selector.ts'

/** What streams run over between two nodes. */
export type Streamed = 'tcp' | 'quic'
export const STREAMED = ['tcp', 'quic'] as const

/** All that goes over one lane takes one transport, so that it keeps its order. */
type Kind = 'small' | 'bulk'

/** Messages of one kind go to a peer by another transport from now on. */
export interface PathChange {
  kind: 'transport-changed'
  peer: string
  /** Of those on the lanes for what is small, or on the one for what is large. */
  traffic: Kind
  from: string
  to: string
}

export interface PeerPathsComponents {
  host: Pick<Host, 'offers' | 'transportTo'>
  links: LinkTable
  clock: Clock
  distance: (peer: string) => Distance
  changed: (change: PathChange) => void
  /** Monotonic ms when this process was last too busy to measure anything but itself. */
  lateAt: () => number
  /** Why earlier messages went as they did. */
  decisions: DecisionLog
}

const TRAFFIC: Readonly<Record<Kind, Traffic>> = {
  small: { size: 0, latency: 'interactive', consistency: 'causal' },
  bulk: { size: LARGE + 1, latency: 'batch', consistency: 'eventual' }
}
const LANES_OF: Readonly<Record<Kind, readonly Lane[]>> = { small: ['control', 'normal'], bulk: ['bulk'] }
const KINDS = ['small', 'bulk'] as const

export function kindOf(lane: Lane): Kind {
  return lane === 'bulk' ? 'bulk' : 'small'
}

/** ms without traffic after which a peer's paths are not measured any more. */
export const QUIET = 30_000
/** ms of a round trip above which another path may have something to offer; below it nobody would notice. A guess. */
const WORTH = 2
/** Bytes that show what a transport carries: half of them to find its pace, half to be measured. A guess: five round trips of a new connection. */
const BURST = 2 ** 20

/** The paths to one peer: how good they are, and which is taken for what. */
export class PeerPaths {
  readonly #peer: string
  readonly #components: PeerPathsComponents
  readonly #selector = new TransportSelector()
  readonly #probes = new ProbeScheduler()
  /** Undefined: what the host takes by itself. */
  readonly #chosen: Partial<Record<Kind, Streamed | undefined>> = {}
  /** Bytes that each link on the bulk lane had carried at the last look, and when that was. */
  readonly #loads = new Map<StreamLink, number>()
  #lookedAt: number
  /** Bytes that all links had carried when that last changed, and when. */
  #carried = 0
  #usedAt: number
  /** Padding is on its way: one burst at a time, however slow its transport. */
  #bursting = false

  /** `now`: monotonic ms. */
  constructor(peer: string, components: PeerPathsComponents, now: number) {
    this.#peer = peer
    this.#components = components
    this.#lookedAt = now
    this.#usedAt = now
  }

  transport(kind: Kind): Streamed | undefined {
    return this.#chosen[kind]
  }

  /** Why it takes its transport. */
  explain(kind: Kind): Selection {
    return this.#selector.explain(TRAFFIC[kind], this.#path, this.#components.clock.monotonic())
  }

  /** `links`: those with messages lately. `offered`: what both sides have. */
  look(links: readonly StreamLink[], offered: readonly Streamed[], now: number): void {
    if (this.#isUsed(links, now)) this.#examine(links, offered, now)
    this.#lookedAt = now
  }

  /** Whether anything but probes went to the peer lately: those alone would go on for ever. */
  #isUsed(links: readonly StreamLink[], now: number): boolean {
    const carried = links.reduce((sum, link) => sum + link.carried, 0)
    if (carried !== this.#carried) this.#usedAt = now
    this.#carried = carried
    return now - this.#usedAt < QUIET
  }

  #examine(links: readonly StreamLink[], offered: readonly Streamed[], now: number): void {
    const selector = this.#selector
    for (const transport of STREAMED) {
      if (offered.includes(transport)) selector.offer(transport)
      else selector.withdraw(transport)
    }
    this.#weigh(links, now)
    const usual = this.#components.host.transportTo(this.#peer)
    const path = this.#path
    // Peers that met while the preferred one failed for a moment would stay with the other.
    const preferred = scenarioOf(TRAFFIC.small, path).transports[0] === usual
    const worth = !preferred || path.lossy || path.distance !== 'near' || (selector.roundTrip(usual) ?? 0) > WORTH
    // Of what is taken nobody would notice else that it has become worse.
    const taken = [usual, this.#chosen.small, this.#chosen.bulk]
    for (const transport of offered) if (worth || taken.includes(transport)) this.#probe(transport, now)
    if (!this.#bursting) void this.#burst(selector.unweighed(BURST, now) as Streamed | undefined)
    for (const kind of KINDS) this.#choose(kind, now)
  }

  // ---- measuring ---------------------------------------------------------------------------------------------------

  #probe(transport: Streamed, now: number): void {
    const { lateAt, clock } = this.#components
    const probes = this.#probes
    const selector = this.#selector
    const due = probes.due(transport, now)
    if (due === 'lost') {
      // The answer may wait for this process, which stood still itself: the next look tells.
      if (lateAt() === now) return
      selector.failed(transport, now)
      probes.over(transport)
    } else if (due === 'send' && !selector.isBarred(transport, now)) {
      probes.sent(transport, now)
      roundTrip(this.#link(transport))
        .then(
          (ms) => {
            if (lateAt() < now) selector.tripped(transport, ms)
          },
          () => selector.failed(transport, clock.monotonic())
        )
        .finally(() => probes.over(transport))
    }
  }

  /** Finds out what a transport carries with bytes that nobody waits for: messages would have to, and streams cannot change over. */
  async #burst(transport: Streamed | undefined): Promise<void> {
    if (transport === undefined) return
    const { clock } = this.#components
    this.#bursting = true
    try {
      const link = this.#link(transport, 'bulk')
      if (!link.attached) await link.echo()
      this.#selector.weighed(transport, BURST / 2, await probeBandwidth(link, BURST / 2), clock.monotonic())
    } catch {
      this.#selector.failed(transport, clock.monotonic())
    } finally {
      this.#bursting = false
    }
  }

  #link(transport: Streamed, lane: Lane = 'control'): StreamLink {
    const { host, links } = this.#components
    const isUsual = host.transportTo(this.#peer) === transport
    return links.to(this.#peer, PROTOCOL, lane, isUsual ? undefined : transport)
  }

  /** What a link carried that was given more than it could take is what its transport can do. */
  #weigh(links: readonly StreamLink[], now: number): void {
    const loads = this.#loads
    const lookedAt = this.#lookedAt
    const carried = new Map<string, number>()
    for (const link of links) {
      if (link.lane !== 'bulk') continue
      const before = loads.get(link) ?? 0
      loads.set(link, link.carried)
      const transport = link.transport ?? this.#components.host.transportTo(this.#peer)
      if (link.crowdedAt < lookedAt || transport === undefined) continue
      carried.set(transport, (carried.get(transport) ?? 0) + link.carried - before)
    }
    for (const link of loads.keys()) if (link.closed) loads.delete(link)
    for (const [transport, bytes] of carried) {
      this.#selector.carried(transport as Streamed, bytes, now - lookedAt, now)
    }
  }

  // ---- choosing ----------------------------------------------------------------------------------------------------

  #choose(kind: Kind, now: number): void {
    const { host, links, clock, decisions, changed } = this.#components
    const peer = this.#peer
    const usual = host.transportTo(peer)
    const path = this.#path
    const chosen = this.#selector.choose(TRAFFIC[kind], path, now) as Streamed | undefined
    const next = chosen === usual ? undefined : chosen
    const before = this.#chosen[kind]
    if (next === before) return
    this.#chosen[kind] = next
    decisions.add(peer, kind, clock.now(), this.#selector.explain(TRAFFIC[kind], path, now))
    // Over the links to come went probes only: had they stood since, what is sent next would overtake what is under way.
    for (const transport of [next, before]) {
      links.moved(peer, { protocol: PROTOCOL, transport, lanes: LANES_OF[kind] })
    }
    const [from, to] = [before ?? usual ?? 'none', next ?? usual ?? 'none']
    changed({ kind: 'transport-changed', peer, traffic: kind, from, to })
  }

  get #path(): Path {
    return { distance: this.#components.distance(this.#peer), lossy: this.#selector.lossy }
  }
}

/** Not what it takes to open the way. */
async function roundTrip(link: StreamLink): Promise<number> {
  if (!link.attached) await link.echo()
  return link.echo()
}
