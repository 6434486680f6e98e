/** Probes the transports to one peer and selects one for small messages and one for bulk traffic. */

import type { Lane } from '../../protocols/framing/constants.ts'
import { PROTOCOL } from '../../protocols/point-to-point/constants.ts'
import type { Clock, Host } from '../base/ports.ts'
import type { StreamLink } from '../links/link.ts'
import type { LinkTable } from '../links/link-table.ts'
import { probeBandwidth } from '../links/probe-bandwidth.ts'
import type { DecisionLog } from './core/decision-log.ts'
import type { Distance } from './core/distance.ts'
import { RETRANSMISSION_MS } from './core/path-stats.ts'
import { PROBE_TIMEOUT_MS, ProbeScheduler } from './core/probe-scheduler.ts'
import { LARGE, type Path, scenarioOf, type Traffic } from './core/scenario.ts'
import { type Selection, TransportSelector } from './core/selector.ts'

/** The stream transports. */
export type StreamTransport = 'tcp' | 'quic'
export const STREAM_TRANSPORTS = ['tcp', 'quic'] as const

/** Each lane uses a single transport, which preserves its order. */
export type Kind = 'small' | 'bulk'

/** One kind of traffic to a peer has switched transport. */
export interface PathChange {
  kind: 'transport-changed'
  peer: string
  /** `small` covers the control and normal lanes, and `bulk` the bulk lane. */
  traffic: Kind
  from: string
  to: string
}

export interface PeerPathsComponents {
  host: Pick<Host, 'offers' | 'transportTo' | 'connections'>
  links: LinkTable
  clock: Clock
  distance: (peer: string) => Distance
  changed: (change: PathChange) => void
  /** When the event loop last lagged too much for valid measurements, in monotonic ms. */
  lateAt: () => number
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

/** Measurement of a peer stops after this many ms without traffic. */
export const IDLE_MS = 30_000
/** Round-trip time above which other transports are probed. Below it, a gain would not be noticeable. */
const PROBE_ABOVE_RTT_MS = 2
/** Size of a bandwidth probe. The first half warms up the connection, and the second is timed. */
const BURST_BYTES = 2 ** 20
/** On a slow path, a probe has what the path carries in this time, but enough to outlast a rate limiter's burst. */
const BURST_MS = 2_000
const MIN_BURST_BYTES = 2 ** 17

export class PeerPaths {
  readonly #peer: string
  readonly #components: PeerPathsComponents
  readonly #selector = new TransportSelector()
  readonly #probes = new ProbeScheduler()
  /** Undefined means the host's default transport. */
  readonly #chosen: Partial<Record<Kind, StreamTransport | undefined>> = {}
  /** Each bulk link's byte count at the last poll. */
  readonly #loads = new Map<StreamLink, number>()
  #polledAt: number
  /** The byte count of all links, and when it last changed. */
  #carried = 0
  #usedAt: number
  /** A bandwidth probe is in flight. Only one runs at a time. */
  #bursting = false

  /** `now`: monotonic ms. */
  constructor(peer: string, components: PeerPathsComponents, now: number) {
    this.#peer = peer
    this.#components = components
    this.#polledAt = now
    this.#usedAt = now
  }

  transport(kind: Kind): StreamTransport | undefined {
    return this.#chosen[kind]
  }

  explain(kind: Kind): Selection {
    return this.#selector.explain(TRAFFIC[kind], this.#path, this.#components.clock.monotonic())
  }

  /** Runs one poll. `links` have recent traffic, and `offered` lists the transports that both sides support. */
  poll(links: readonly StreamLink[], offered: readonly StreamTransport[], now: number): void {
    if (this.#isUsed(links, now)) this.#examine(links, offered, now)
    this.#polledAt = now
  }

  /** Whether there was recent traffic other than probes, which would otherwise keep themselves going. */
  #isUsed(links: readonly StreamLink[], now: number): boolean {
    const carried = links.reduce((sum, link) => sum + link.carried, 0)
    if (carried !== this.#carried) this.#usedAt = now
    this.#carried = carried
    return now - this.#usedAt < IDLE_MS
  }

  #examine(links: readonly StreamLink[], offered: readonly StreamTransport[], now: number): void {
    const selector = this.#selector
    const connected = this.#components.host.connections(this.#peer).map(({ transport }) => transport)
    for (const transport of STREAM_TRANSPORTS) {
      if (offered.includes(transport)) selector.offer(transport, connected.includes(transport))
      else selector.withdraw(transport)
    }
    this.#recordThroughput(links, now)
    const usual = this.#components.host.transportTo(this.#peer)
    const path = this.#path
    // Also probe if the connection is not on the preferred transport, which may have failed only briefly.
    const preferred = scenarioOf(TRAFFIC.small, path).transports[0] === usual
    const worth =
      !preferred || path.lossy || path.distance !== 'near' || (selector.roundTrip(usual) ?? 0) > PROBE_ABOVE_RTT_MS
    // Always probe the transports in use, to notice when they degrade.
    const taken = [usual, this.#chosen.small, this.#chosen.bulk]
    for (const transport of offered) if (worth || taken.includes(transport)) this.#probe(transport, now)
    if (!this.#bursting) void this.#burst(selector.nextToProbe(BURST_BYTES, now) as StreamTransport | undefined)
    for (const kind of KINDS) this.#choose(kind, now)
  }

  #probe(transport: StreamTransport, now: number): void {
    const { lateAt, clock, links } = this.#components
    const probes = this.#probes
    const selector = this.#selector
    const due = probes.due(transport, now)
    if (due === 'lost') {
      // This process has just stalled, so the reply may be waiting unread. Decide at the next poll.
      if (lateAt() === now) return
      // The probe waits behind data that still moves.
      if (now - this.#movedAt(transport) < PROBE_TIMEOUT_MS) return
      selector.failed(transport, now)
      probes.over(transport)
    } else if (due === 'send' && !selector.isBarred(transport, now)) {
      probes.sent(transport, now)
      roundTrip(this.#link(transport))
        .then(
          (ms) => {
            const wasQueued = ms > RETRANSMISSION_MS && links.movedAt(this.#peer) >= now
            if (lateAt() < now) selector.recordRoundTrip(transport, ms, wasQueued)
          },
          () => selector.failed(transport, clock.monotonic())
        )
        .finally(() => probes.over(transport))
    }
  }

  /** When a backlog last advanced on the transport. Only its own links count, so that a dead transport is noticed. */
  #movedAt(transport: StreamTransport): number {
    const { host, links } = this.#components
    const usual = host.transportTo(this.#peer)
    const own = Iterator.from(links.all()).filter(
      (link) => link.peer === this.#peer && (link.transport ?? usual) === transport
    )
    return Math.max(...own.map(({ progress }) => progress.movedAt))
  }

  /**
   * Measures bandwidth with padding. Real messages would be delayed by a slow transport, and streams cannot switch
   * back.
   */
  async #burst(transport: StreamTransport | undefined): Promise<void> {
    if (transport === undefined) return
    const { clock } = this.#components
    this.#bursting = true
    try {
      const link = this.#link(transport, 'bulk')
      if (!link.attached) await link.echo()
      const carried = BURST_MS * this.#selector.bestThroughput(clock.monotonic())
      const half = Math.ceil(Math.min(BURST_BYTES, Math.max(MIN_BURST_BYTES, carried)) / 2)
      const ms = await probeBandwidth(link, half)
      this.#selector.recordProbe(transport, half, ms, clock.monotonic())
    } catch {
      this.#selector.failed(transport, clock.monotonic())
    } finally {
      this.#bursting = false
    }
  }

  #link(transport: StreamTransport, lane: Lane = 'control'): StreamLink {
    const { host, links } = this.#components
    const isUsual = host.transportTo(this.#peer) === transport
    return links.to(this.#peer, PROTOCOL, lane, isUsual ? undefined : transport)
  }

  /** Records the throughput of saturated bulk links, which shows their transport's capacity. */
  #recordThroughput(links: readonly StreamLink[], now: number): void {
    const loads = this.#loads
    const polledAt = this.#polledAt
    const carried = new Map<string, number>()
    for (const link of links) {
      if (link.lane !== 'bulk') continue
      const before = loads.get(link) ?? 0
      loads.set(link, link.carried)
      const transport = link.transport ?? this.#components.host.transportTo(this.#peer)
      if (link.crowdedAt < polledAt || transport === undefined) continue
      carried.set(transport, (carried.get(transport) ?? 0) + link.carried - before)
    }
    for (const link of loads.keys()) if (link.closed) loads.delete(link)
    for (const [transport, bytes] of carried) {
      this.#selector.carried(transport as StreamTransport, bytes, now - polledAt, now)
    }
  }

  #choose(kind: Kind, now: number): void {
    const { host, links, clock, decisions, changed } = this.#components
    const peer = this.#peer
    const usual = host.transportTo(peer)
    const path = this.#path
    const chosen = this.#selector.choose(TRAFFIC[kind], path, now) as StreamTransport | undefined
    const next = chosen === usual ? undefined : chosen
    const before = this.#chosen[kind]
    if (next === before) return
    this.#chosen[kind] = next
    decisions.add(peer, kind, clock.now(), this.#selector.explain(TRAFFIC[kind], path, now))
    // Reset the new transport's links too. They were opened for probes, and reusing them would let new messages
    // overtake those in flight.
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

/** Measures one round trip, excluding the time to open the link. */
async function roundTrip(link: StreamLink): Promise<number> {
  if (!link.attached) await link.echo()
  return link.echo()
}
