/** Finds a dead connection among several to one peer. Membership cannot, because it hears the peer on the others. */

/** Failure timeouts between probes while every connection answers. */
const IDLE_INTERVAL = 0.4
/** Answers on other connections after which a silent one is closed. They span three retransmissions of a packet. */
const MAX_MISSES = 8
/** The least time between those answers after the peer has dialled again. It is TCP's least retransmission timeout. */
const REDIAL_INTERVAL_MS = 200
/** The same two limits if the peer says that it no longer has the connection. */
const DISOWNED: Patience = { misses: 2, interval: 50 }
/**
 * A full queue drops packets, and each lost retransmission doubles TCP's wait. Misses therefore lie this many queueing
 * delays apart, up to this many failure timeouts.
 */
const CONGESTED = { delays: 8, maxInterval: 0.8 }

export interface ProbeAnswer {
  /** How many connections the peer has with this host. Undefined if it does not say. */
  readonly connections?: number | undefined
}

export interface ConnectionCheckOptions<Connection> {
  readonly clock: {
    monotonic(): number
    after(ms: number, fn: () => void): { cancel(): void }
    align?(period: number): number
  }
  /** In ms. A connection may be silent for at least this long, unless the peer has dialled again or disowned it. */
  readonly failureTimeout: number
  /**
   * Asks the peer's process for an answer on this connection, without a timeout. Calls `done` later and at most once,
   * without an answer if the probe was refused. A probe `isRoutine` while every connection answers, and then needs no count.
   */
  probe(connection: Connection, done: (answer?: ProbeAnswer) => void, isRoutine: boolean): void
  /** A counter that changes whenever bytes arrive on the connection. */
  received(connection: Connection): number
  /** The usual round-trip time to the peer in ms, if known. */
  roundTrip(peer: string): number | undefined
  /** Resets a dead connection. */
  abort(connection: Connection): void
}

interface Patience {
  readonly misses: number
  /** The least ms between two misses. */
  readonly interval: number
}

interface Tracked {
  readonly openedAt: number
  /** A probe is unanswered. */
  isProbed: boolean
  /** How long the latest answer took, in ms. */
  roundTrip: number | undefined
  lowestRoundTrip: number
  received: number
  /** The peer has dialled again, and nothing has arrived here since. */
  isSuperseded: boolean
  /** Consecutive answers on other connections during its silence, and when the latest of them was asked for. */
  misses: number
  missedAt: number
  /** The longest time in ms that one of those answers has spent in queues. */
  queueDelay: number
}

interface Peer<Connection> {
  readonly id: string
  readonly connections: Map<Connection, Tracked>
  timer?: { cancel(): void }
}

/**
 * Probes all connections of a peer that has several, when one opens and then periodically. A connection is dead if it
 * receives no byte while the peer answers a series of probes on another.
 *
 * Silence is counted in those answers, not in time. The wait therefore grows with the path's delay and queues, and
 * stops while either process is blocked. A peer's last connection is never closed here.
 */
export class ConnectionCheck<Connection> {
  readonly #options: ConnectionCheckOptions<Connection>
  readonly #peers = new Map<string, Peer<Connection>>()

  constructor(options: ConnectionCheckOptions<Connection>) {
    this.#options = options
  }

  opened(id: string, connection: Connection, direction: 'inbound' | 'outbound'): void {
    const peer: Peer<Connection> = this.#peers.get(id) ?? { id, connections: new Map() }
    this.#peers.set(id, peer)
    for (const [older, tracked] of peer.connections) {
      this.#observe(older, tracked)
      // The peer's round trip was measured on its only connection.
      if (peer.connections.size === 1) tracked.roundTrip ??= this.#options.roundTrip(id)
      if (direction === 'inbound') tracked.isSuperseded = true
    }
    peer.connections.set(connection, {
      openedAt: this.#options.clock.monotonic(),
      isProbed: false,
      roundTrip: undefined,
      lowestRoundTrip: Number.POSITIVE_INFINITY,
      received: 0,
      isSuperseded: false,
      misses: 0,
      missedAt: Number.NEGATIVE_INFINITY,
      queueDelay: 0
    })
    this.#schedule(peer, 0)
  }

  closed(id: string, connection: Connection): void {
    const peer = this.#peers.get(id)
    if (!peer?.connections.delete(connection)) return
    if (peer.connections.size < 2) peer.timer?.cancel()
    if (peer.connections.size === 0) this.#peers.delete(id)
  }

  connections(id: string): Connection[] {
    return [...(this.#peers.get(id)?.connections.keys() ?? [])]
  }

  #schedule(peer: Peer<Connection>, delay: number): void {
    peer.timer?.cancel()
    if (peer.connections.size > 1) peer.timer = this.#options.clock.after(delay, () => this.#probeAll(peer))
  }

  #probeAll(peer: Peer<Connection>): void {
    const { clock, failureTimeout } = this.#options
    const askedAt = clock.monotonic()
    this.#schedule(peer, IDLE_INTERVAL * failureTimeout)
    const isRoutine = peer.connections.values().every((each) => !each.isProbed && Number.isFinite(each.lowestRoundTrip))
    for (const [connection, tracked] of peer.connections) {
      if (tracked.isProbed) continue
      this.#observe(connection, tracked)
      tracked.isProbed = true
      const done = (answer?: ProbeAnswer): void => {
        tracked.isProbed = false
        if (answer === undefined || !peer.connections.has(connection)) return
        tracked.roundTrip = clock.monotonic() - askedAt
        tracked.lowestRoundTrip = Math.min(tracked.lowestRoundTrip, tracked.roundTrip)
        clearDoubt(tracked)
        this.#answered(peer, askedAt, tracked.roundTrip - tracked.lowestRoundTrip, answer)
      }
      this.#options.probe(connection, done, isRoutine)
    }
  }

  /** Counts an answer against each connection that still owes one. */
  #answered(peer: Peer<Connection>, askedAt: number, queueDelay: number, { connections }: ProbeAnswer): void {
    const { clock, failureTimeout } = this.#options
    const silent = [...peer.connections].filter(([, { isProbed }]) => isProbed)
    const lost = connections === undefined ? undefined : peer.connections.size - connections
    let nextAt = askedAt + IDLE_INTERVAL * failureTimeout
    for (const [connection, tracked] of silent) {
      this.#observe(connection, tracked)
      tracked.queueDelay = Math.max(tracked.queueDelay, queueDelay)
      const { misses, interval } = this.#patience(peer, tracked, lost, silent.length)
      if (askedAt >= tracked.missedAt + interval) {
        tracked.missedAt = askedAt
        tracked.misses++
      }
      if (tracked.misses < misses) nextAt = Math.min(nextAt, tracked.missedAt + interval)
      else {
        this.closed(peer.id, connection)
        this.#options.abort(connection)
      }
    }
    // Timers can fire up to 1 ms early.
    const delay = Math.max(0, nextAt + 1 - clock.monotonic())
    this.#schedule(peer, silent.length === 0 ? (clock.align?.(IDLE_INTERVAL * failureTimeout) ?? delay) : delay)
  }

  /** `lost` is how many of our connections the peer lacks, and `silent` is how many owe an answer. */
  #patience(peer: Peer<Connection>, tracked: Tracked, lost: number | undefined, silent: number): Patience {
    const { clock, failureTimeout } = this.#options
    // The peer does not count a connection until it has finished its side of the handshake.
    const isEstablished = tracked.roundTrip !== undefined || clock.monotonic() - tracked.openedAt >= failureTimeout
    if (lost !== undefined && lost >= silent && isEstablished) return DISOWNED
    // The connection that answers may take a much shorter path. One stall must not prolong the wait without bound.
    const latest = Math.min(tracked.roundTrip ?? 0, IDLE_INTERVAL * failureTimeout)
    const roundTrip = Math.max(latest, this.#options.roundTrip(peer.id) ?? 0)
    const congested = Math.min(CONGESTED.delays * tracked.queueDelay, CONGESTED.maxInterval * failureTimeout)
    const interval =
      tracked.isSuperseded && (lost === undefined || lost > 0)
        ? Math.max(REDIAL_INTERVAL_MS, roundTrip)
        : Math.max(failureTimeout / (MAX_MISSES - 1), 2 * roundTrip, congested)
    return { misses: MAX_MISSES, interval }
  }

  #observe(connection: Connection, tracked: Tracked): void {
    const received = this.#options.received(connection)
    if (received !== tracked.received) clearDoubt(tracked)
    tracked.received = received
  }
}

function clearDoubt(tracked: Tracked): void {
  tracked.isSuperseded = false
  tracked.misses = 0
  tracked.queueDelay = 0
  tracked.missedAt = Number.NEGATIVE_INFINITY
}
