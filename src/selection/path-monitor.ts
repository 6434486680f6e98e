/** Measures and selects transports for the active peers that are reachable over more than one. */

import type { Lane } from '../../protocols/framing/constants.ts'
import type { ConnectionTransport, Timer } from '../base/ports.ts'
import type { StreamLink } from '../links/link.ts'
import { DecisionLog } from './core/decision-log.ts'
import { scenarioOf, type Traffic } from './core/scenario.ts'
import type { Candidate, Selection } from './core/selector.ts'
import {
  IDLE_MS,
  kindOf,
  PeerPaths,
  type PeerPathsComponents,
  STREAM_TRANSPORTS,
  type StreamTransport
} from './peer-paths.ts'

export interface PathMonitorOptions extends Omit<PeerPathsComponents, 'lateAt' | 'decisions'> {
  /** The transports enabled on this node. */
  own: ReadonlySet<ConnectionTransport>
}

/** Poll intervals while some peer has several transports, and while none has. */
const POLL_MS = 250
const IDLE_POLL_MS = 1_000
/** Timer lag above which probe results are discarded, because the delay would look like packet loss. */
const MAX_LAG_MS = 50

/** A send costs one map lookup, and none if no peer offers a choice. */
export class PathMonitor {
  readonly #options: PathMonitorOptions
  readonly #components: PeerPathsComponents
  readonly #decisions = new DecisionLog()
  readonly #peers = new Map<string, PeerPaths>()
  #timer: Timer | undefined
  /** When the event loop last lagged too much for valid measurements, in monotonic ms. */
  #lateAt = Number.NEGATIVE_INFINITY

  constructor(options: PathMonitorOptions) {
    this.#options = options
    this.#components = { ...options, decisions: this.#decisions, lateAt: () => this.#lateAt }
    if (options.own.size > 1) this.#arm()
  }

  stop(): void {
    this.#timer?.cancel()
    this.#peers.clear()
  }

  /** The transport for a lane, or undefined for the host's default. */
  transport(peer: string, lane: Lane): StreamTransport | undefined {
    if (this.#peers.size === 0) return undefined
    return this.#peers.get(peer)?.transport(kindOf(lane))
  }

  /** Whether the selection matrix prefers datagrams for this traffic. */
  isRealTime(peer: string, traffic: Traffic): boolean {
    if (traffic.latency !== 'realtime') return false
    return scenarioOf(traffic, { distance: this.#options.distance(peer), lossy: false }).transports[0] === 'datagram'
  }

  /**
   * Explains a lane's transport, optionally at the wall-clock time `at`. Returns undefined if there was no choice,
   * because the peer has one transport or no recent traffic.
   */
  explain(peer: string, lane: Lane, at = Number.POSITIVE_INFINITY): Selection | undefined {
    const kind = kindOf(lane)
    if (!this.#decisions.holdsSince(peer, kind, at)) return this.#decisions.at(peer, kind, at)
    return this.#peers.get(peer)?.explain(kind)
  }

  /** Explains for each stream transport why it was not a candidate. */
  lacking(peer: string): Candidate[] {
    const { host, own } = this.#options
    const offered = host.offers(peer)
    return STREAM_TRANSPORTS.map((transport) => {
      const reason = !own.has(transport)
        ? `switched off at this node (transports.${transport})`
        : offered.includes(transport)
          ? 'not measured: no recent traffic to the peer'
          : 'the peer does not offer it'
      return { transport, cost: undefined, reason }
    })
  }

  #arm(): void {
    const { clock } = this.#options
    const pause = this.#peers.size > 0 ? POLL_MS : (clock.align?.(IDLE_POLL_MS) ?? IDLE_POLL_MS)
    const due = clock.monotonic() + pause
    this.#timer = clock.after(pause, () => {
      const now = clock.monotonic()
      if (now - due > MAX_LAG_MS) this.#lateAt = now
      this.#poll(now)
      this.#arm()
    })
  }

  #poll(now: number): void {
    const active = this.#active(now)
    for (const peer of active.keys()) {
      if (!this.#peers.has(peer) && this.#offered(peer).length > 1) {
        this.#peers.set(peer, new PeerPaths(peer, this.#components, now))
      }
    }
    for (const [peer, paths] of this.#peers) {
      const links = active.get(peer)
      if (links === undefined) {
        this.#peers.delete(peer)
        this.#decisions.end(peer, this.#options.clock.now())
      } else paths.poll(links, this.#offered(peer), now)
    }
  }

  /** Outbound links with recent agent traffic, by peer. */
  #active(now: number): Map<string, StreamLink[]> {
    const links = [...this.#options.links.all()].filter(
      (link) => link.direction === 'outbound' && link.carriesAgentTraffic && now - link.lastActive < IDLE_MS
    )
    return Map.groupBy(links, ({ peer }) => peer)
  }

  #offered(peer: string): StreamTransport[] {
    const { host, own } = this.#options
    return host.offers(peer).filter((one): one is StreamTransport => (one === 'tcp' || one === 'quic') && own.has(one))
  }
}
