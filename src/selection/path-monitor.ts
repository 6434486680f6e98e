import type { Lane } from '../../protocols/framing/constants.ts'
import type { ConnectionTransport, Timer } from '../base/ports.ts'
import type { StreamLink } from '../links/link.ts'
import { DecisionLog } from './core/decision-log.ts'
import { scenarioOf, type Traffic } from './core/scenario.ts'
import type { Candidate, Selection } from './core/selector.ts'
import { kindOf, PeerPaths, type PeerPathsComponents, QUIET, STREAMED, type Streamed } from './peer-paths.ts'

export interface PathMonitorOptions extends Omit<PeerPathsComponents, 'lateAt' | 'decisions'> {
  /** What this node dials by. */
  own: ReadonlySet<ConnectionTransport>
}

/** ms between two looks, while some peer has more than one path and while none has. */
const LOOK = 250
const SEARCH = 1_000
/** ms by which a timer is late where the event loop was too busy to take an answer in time: it would pass for a lost packet. A guess. */
const LATE = 50

/**
 * Measures the transports to peers that this node talks to and that can be had by more than one, and says which to take.
 * Invariant: whoever asks costs one look-up, and nothing where there is nothing to choose.
 */
export class PathMonitor {
  readonly #options: PathMonitorOptions
  readonly #components: PeerPathsComponents
  readonly #decisions = new DecisionLog()
  readonly #peers = new Map<string, PeerPaths>()
  #timer: Timer | undefined
  /** Monotonic ms when this process was last too busy to measure anything but itself. */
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

  /** What a message takes; undefined: what the host takes by itself. */
  transport(peer: string, lane: Lane): Streamed | undefined {
    if (this.#peers.size === 0) return undefined
    return this.#peers.get(peer)?.transport(kindOf(lane))
  }

  /** Whether the matrix has it go by datagram, where those get through. */
  isRealTime(peer: string, traffic: Traffic): boolean {
    if (traffic.latency !== 'realtime') return false
    return scenarioOf(traffic, { distance: this.#options.distance(peer), lossy: false }).transports[0] === 'datagram'
  }

  /**
   * Why what goes over a lane takes its transport; `at`: of a message that was sent then (wall-clock ms). Undefined where there was
   * nothing to choose: the peer has one path, or was not talked to lately.
   */
  explain(peer: string, lane: Lane, at = Number.POSITIVE_INFINITY): Selection | undefined {
    const kind = kindOf(lane)
    if (!this.#decisions.holdsSince(peer, kind, at)) return this.#decisions.at(peer, kind, at)
    return this.#peers.get(peer)?.explain(kind)
  }

  /** What carries bytes between nodes, where there is nothing to choose, and why the one that is not taken is not. */
  lacking(peer: string): Candidate[] {
    const { host, own } = this.#options
    const offered = host.offers(peer)
    return STREAMED.map((transport) => {
      const reason = !own.has(transport)
        ? `switched off at this node (transports.${transport})`
        : offered.includes(transport)
          ? 'not measured: the peer was not talked to lately'
          : 'the peer does not offer it'
      return { transport, cost: undefined, reason }
    })
  }

  #arm(): void {
    const { clock } = this.#options
    const pause = this.#peers.size > 0 ? LOOK : SEARCH
    const due = clock.monotonic() + pause
    this.#timer = clock.after(pause, () => {
      const now = clock.monotonic()
      if (now - due > LATE) this.#lateAt = now
      this.#look(now)
      this.#arm()
    })
  }

  #look(now: number): void {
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
      } else paths.look(links, this.#offered(peer), now)
    }
  }

  /** Links over which messages went lately. */
  #active(now: number): Map<string, StreamLink[]> {
    const links = [...this.#options.links.all()].filter(
      (link) => link.direction === 'outbound' && link.ofAgents && now - link.lastActive < QUIET
    )
    return Map.groupBy(links, ({ peer }) => peer)
  }

  #offered(peer: string): Streamed[] {
    const { host, own } = this.#options
    return host.offers(peer).filter((one): one is Streamed => (one === 'tcp' || one === 'quic') && own.has(one))
  }
}
