/** The attempts to connect to one peer. First dials, redials and upgrades of a relayed connection share them. */

import { type PeerId, TimeoutError } from '@libp2p/interface'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { backoff } from '../../base/core/retry.ts'
import { isLoopback, portIn } from './address-order.ts'
import { DETOUR_ROUTE, isDirect } from './known-paths.ts'
import { isTcp, type Pass, routesOf } from './pass.ts'
import type { Routes } from './routes.ts'

/** The time between repeated attempts on the best route and on relays. Other routes get twice as long. */
const INTERVAL_MS = 450
/** The head start of the best route, as in Happy Eyeballs (RFC 8305). */
const HEAD_START_MS = 200
/** Its head start in a pass once a socket has connected. The peer is then probably just busy. */
const ACCEPTED_HEAD_START_MS = 700
/**
 * How long an open socket delays a pass's other addresses with the same port, and its relays. Those addresses probably
 * lead to the same listener, where further sockets would only lengthen the queue. A loopback socket is often a tunnel's.
 */
const BUSY_PEER_MS = { samePort: 4_000, relay: 2_000 }
/** The attempts that one step starts, besides those on relays. The routes of a peer with many addresses take turns. */
const ATTEMPTS_PER_STEP = 4
/** Attempts in flight. A peer's best route and its relays may exceed the limit per peer, and use the `reserve`. */
const MAX_ATTEMPTS = { route: 4, peer: 64, background: 128, node: 256, reserve: 512 }
/**
 * How long a handshake holds back other attempts before the peer has proved its identity. It grows with the time of the
 * response, and doubles with each further handshake, so that slow handshakes are left alone.
 */
const HANDSHAKE = { ms: 1_000, responseTimes: 8 }
/** The pause after repeated handshakes without a result. A gate charges a second of its rate for each rejection. */
const BACKOFF = { first: 250, max: 4_000, routes: 32 }
/** A handshake holds back no attempt of a lower rank. At a `local` address, another node often answers first. */
const RANK = { best: 0, direct: 1, relay: 2, local: 3 }

export interface RaceContext {
  readonly routes: Routes
  readonly dialTimeout: number
  /** The attempts in flight to all peers. */
  readonly inFlight: Set<object>
  /** Monotonic ms, without the stalls of this process. */
  now(): number
  passes(): readonly Pass[]
  /** Whether the route is to be tried again and again. */
  repeats(route: string): boolean
  /** Called repeatedly while such a route lacks its relay. */
  needsRelay(relay: PeerId): void
  /** Makes one pass over the relay's addresses. */
  dialRelay(relay: PeerId, signal: AbortSignal): Promise<unknown>
  refused(): void
}

/** Times are those of `RaceContext.now`. */
interface Attempt {
  readonly route: string
  readonly rank: number
  readonly abort: AbortController
  readonly startedAt: number
  isAccepted?: boolean
  respondedAt?: number
  /** How long after the response this handshake holds back others. */
  lead?: number
  /** The process is the peer. Only admission remains. */
  isAuthenticated?: boolean
}

/**
 * Tries all routes side by side. A repeated route gets fresh attempts while earlier ones hang, because their
 * retransmissions back off. Only the first attempt with a response goes on to the costly part of its handshake.
 */
export class Race {
  readonly #id: PeerId
  readonly #peer: string
  readonly #context: RaceContext
  readonly #attempts = new Set<Attempt>()
  readonly #triedAt = new Map<string, number>()
  readonly #since: number

  constructor(id: PeerId, context: RaceContext) {
    this.#id = id
    this.#peer = id.toString()
    this.#context = context
    this.#since = context.now()
  }

  /**
   * Starts the attempts that are due, and aborts those that are no longer wanted. Handshakes go on: if both peers dial,
   * each might otherwise end the connection that the other has chosen.
   */
  async step(): Promise<void> {
    const { routes, passes, refused } = this.#context
    if (routes.isForbidden(this.#peer)) refused()
    const known = await routes.list(this.#id)
    for (const pass of passes()) pass.update(known)
    const all = [...new Set([...known.filter((route) => this.#repeats(route)), ...routesOf(passes())])]
    for (const route of this.#triedAt.keys()) if (!all.includes(route)) this.#triedAt.delete(route)
    for (const attempt of this.#attempts) {
      if (attempt.respondedAt === undefined && !this.#isWanted(attempt.route)) this.#drop(attempt)
    }
    const now = this.#context.now()
    const due = all
      .map((route, index) => ({ route, index, at: Math.min(this.#repeatAt(route, index), this.#passAt(route, index)) }))
      .filter(({ at }) => at <= now)
      .sort((a, b) => Math.sign(a.index) - Math.sign(b.index) || a.at - b.at)
    let started = 0
    for (const { route, index } of due) {
      if (!isDirect(route)) this.#start(route, RANK.relay)
      else if (started < ATTEMPTS_PER_STEP && this.#start(route, this.#rankOf(route, index))) started++
    }
  }

  cancel(): void {
    for (const attempt of this.#attempts) this.#drop(attempt)
  }

  get isIdle(): boolean {
    return this.#attempts.size === 0
  }

  // ---- scheduling --------------------------------------------------------------------------------------------------

  /** A pass also dials a peer that admission has refused, because only a new connection brings a new verdict. */
  #repeats(route: string): boolean {
    return this.#context.repeats(route) && !this.#context.routes.isForbidden(this.#peer)
  }

  #passesOver(route: string): Pass[] {
    return this.#context.passes().filter((pass) => pass.routes.includes(route))
  }

  #isWanted(route: string): boolean {
    return this.#repeats(route) || this.#passesOver(route).length > 0
  }

  #attemptsOn(route: string): Attempt[] {
    return [...this.#attempts].filter((attempt) => attempt.route === route)
  }

  #rankOf(address: string, index: number): number {
    if (index === 0) return RANK.best
    return this.#context.routes.isLocal(address) ? RANK.local : RANK.direct
  }

  #repeatAt(route: string, index: number): number {
    if (!this.#repeats(route)) return Number.POSITIVE_INFINITY
    // The QUIC package cannot cancel a handshake, and a detour queries several nodes.
    const isCheap = isDirect(route) ? index === 0 && !route.includes('/quic') : route !== DETOUR_ROUTE
    const triedAt = this.#triedAt.get(route)
    const headStart = index > 0 && this.#triedAt.size === this.#attempts.size ? HEAD_START_MS : 0
    const next = triedAt === undefined ? this.#since + headStart : triedAt + (isCheap ? 1 : 2) * INTERVAL_MS
    const begun = this.#context.routes.paths.of(this.#peer).handshakes?.get(route)
    return begun === undefined ? next : Math.max(next, begun.at + backoff(BACKOFF.first, begun.count - 1, BACKOFF.max))
  }

  /** The other TCP addresses follow the best route. Other transports and relays follow those. */
  #passAt(route: string, index: number): number {
    const same = this.#attemptsOn(route)
    const pass = this.#passesOver(route).find((each) => !same.some((attempt) => countsFor(each, attempt)))
    if (pass === undefined) return Number.POSITIVE_INFINITY
    if (index === 0) return pass.since
    const accepted = [...this.#attempts].filter(({ isAccepted }) => isAccepted)
    const headStart =
      (accepted.length > 0 ? ACCEPTED_HEAD_START_MS : HEAD_START_MS) + (isTcp(route) ? 0 : HEAD_START_MS)
    const busy = accepted.filter((other) => other.respondedAt === undefined && !isLoopback(other.route))
    if (!isDirect(route)) return pass.since + (busy.length > 0 ? BUSY_PEER_MS.relay : headStart)
    const queued = busy.filter((other) => portIn(other.route) === portIn(route))
    return Math.max(pass.since + headStart, ...queued.map(({ startedAt }) => startedAt + BUSY_PEER_MS.samePort))
  }

  /** A circuit that `hasResponded` is sure to lead to the peer, so wrong nodes at many addresses must not hold it back. */
  #isHeldBack(route: string, rank: number, hasResponded: boolean): boolean {
    const now = this.#context.now()
    return this.#attempts.values().some((other) => {
      const { respondedAt, lead = 0, isAuthenticated } = other
      if (respondedAt === undefined) return false
      // An outage may have interrupted the handshake.
      if (now - respondedAt > BACKOFF.max && this.#repeats(route)) return false
      if (isAuthenticated) return replaces(other.route, route)
      if (hasResponded && rank === RANK.relay && other.rank === RANK.direct) return false
      return now < respondedAt + lead && other.rank <= rank
    })
  }

  /** Spares a route's oldest attempt and its handshakes, so that a path of any delay connects in the end. */
  #makeRoom(route: string, rank: number): boolean {
    const same = this.#attemptsOn(route)
    if (!this.#isFull(route, rank) && same.length < MAX_ATTEMPTS.route) return true
    const stale = same.slice(1).find(({ respondedAt }) => respondedAt === undefined)
    if (stale !== undefined) this.#drop(stale)
    return stale !== undefined
  }

  #isFull(route: string, rank: number): boolean {
    const { size } = this.#context.inFlight
    const isBackground = !this.#repeats(route) && this.#passesOver(route).every((pass) => pass.isBackground)
    if (!isBackground && (rank === RANK.best || rank === RANK.relay)) return size >= MAX_ATTEMPTS.reserve
    return size >= MAX_ATTEMPTS[isBackground ? 'background' : 'node'] || this.#attempts.size >= MAX_ATTEMPTS.peer
  }

  // ---- attempts ----------------------------------------------------------------------------------------------------

  #start(route: string, rank: number): boolean {
    const { routes, needsRelay } = this.#context
    if (this.#isHeldBack(route, rank, false)) return false
    const relay = routes.missingRelay(route)
    if (relay !== undefined && this.#passesOver(route).length === 0) {
      void routes.learnRelay(this.#id, relay)
      needsRelay(relay)
      return false
    }
    if (!this.#makeRoom(route, rank) || (relay === undefined && !routes.takeQuota(route))) return false
    void this.#try({ route, rank, abort: new AbortController(), startedAt: this.#context.now() }, relay)
    return true
  }

  /** With a `missingRelay`, the attempt only connects to that relay. The next one requests the circuit. */
  async #try(attempt: Attempt, missingRelay: PeerId | undefined): Promise<void> {
    const { routes, inFlight, dialTimeout, dialRelay, passes } = this.#context
    const { route, abort } = attempt
    this.#triedAt.set(route, attempt.startedAt)
    this.#attempts.add(attempt)
    // The dial of a relay counts its own attempts.
    if (missingRelay === undefined) inFlight.add(attempt)
    // The signal must never abort after a success: Node.js would destroy the socket.
    const timer = setTimeout(() => this.#failed(attempt, new TimeoutError()), dialTimeout).unref()
    try {
      if (missingRelay === undefined) {
        await routes.dial(this.#id, route, abort.signal, (stage) => {
          if (stage === 'accepted') attempt.isAccepted = true
          else if (stage === 'responded') this.#responded(attempt)
          else this.#authenticated(attempt)
        })
        // A pass that still waits has no use for this route's connections.
        for (const pass of passes()) pass.routeFailed(route, new Error('the connection closed as it opened'))
      } else {
        await routes.learnRelay(this.#id, missingRelay)
        await dialRelay(missingRelay, abort.signal)
      }
    } catch (error) {
      if (!abort.signal.aborted) this.#failed(attempt, error)
    } finally {
      clearTimeout(timer)
      this.#attempts.delete(attempt)
      inFlight.delete(attempt)
    }
    if (passes().length > 0) setImmediate(() => void this.step())
  }

  #responded(attempt: Attempt): void {
    const { route, rank, abort, startedAt } = attempt
    // Several hosts may answer for one name.
    if (attempt.respondedAt !== undefined) return
    if (abort.signal.aborted || !this.#isWanted(route) || this.#isHeldBack(route, rank, true)) {
      this.#drop(attempt)
      return
    }
    const at = this.#context.now()
    const handshakes = [...this.#attempts].filter(({ respondedAt }) => respondedAt !== undefined).length
    attempt.respondedAt = at
    attempt.lead = this.#repeats(route)
      ? backoff(HANDSHAKE.ms, this.#countHandshake(route, at))
      : backoff(HANDSHAKE.ms + HANDSHAKE.responseTimes * (at - startedAt), handshakes)
    for (const other of this.#attemptsOn(route)) if (other.respondedAt === undefined) this.#drop(other)
  }

  /** Returns the number of earlier ones. */
  #countHandshake(route: string, at: number): number {
    const path = this.#context.routes.paths.of(this.#peer)
    path.handshakes ??= new BoundedMap(BACKOFF.routes)
    const count = path.handshakes.get(route)?.count ?? 0
    path.handshakes.touch(route, { count: count + 1, at })
    return count
  }

  /** The dialler finishes a handshake first, so the peer cannot be using one of the others yet. */
  #authenticated(attempt: Attempt): void {
    if (attempt.abort.signal.aborted) return
    attempt.isAuthenticated = true
    attempt.respondedAt = this.#context.now()
    for (const other of this.#attempts) {
      if (!other.isAuthenticated && replaces(attempt.route, other.route)) this.#drop(other)
    }
  }

  #failed(attempt: Attempt, error: unknown): void {
    const { routes, refused } = this.#context
    const { route, isAuthenticated } = attempt
    this.#drop(attempt)
    const isForbidden = routes.isForbidden(this.#peer)
    if (isForbidden || routes.provesRefusal(this.#peer, route, error)) refused()
    // Admission would give the same verdict on every route.
    if (isAuthenticated && isForbidden) for (const pass of this.#context.passes()) pass.fail(error)
    if (this.#attemptsOn(route).some(({ respondedAt }) => respondedAt !== undefined)) return
    for (const pass of this.#context.passes()) if (countsFor(pass, attempt)) pass.routeFailed(route, error)
  }

  #drop(attempt: Attempt): void {
    this.#attempts.delete(attempt)
    this.#context.inFlight.delete(attempt)
    attempt.abort.abort()
  }
}

/** An older attempt without a response may have lost its packets in an outage that is over. */
function countsFor({ since }: Pass, { startedAt, respondedAt }: Attempt): boolean {
  return respondedAt !== undefined || startedAt > since - HANDSHAKE.ms
}

/** Whether a connection on `route` makes one on `other` needless. */
function replaces(route: string, other: string): boolean {
  return isDirect(route) || !isDirect(other)
}
