/** The attempts to connect to one lost peer. */

import type { PeerId } from '@libp2p/interface'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { backoff } from '../../base/core/retry.ts'
import { DETOUR_ROUTE, isDirect } from './known-paths.ts'
import type { Routes } from './routes.ts'

/** The time between attempts on the best route and on relays. Other routes get twice as long. */
const INTERVAL_MS = 450
/** The head start of the best route, as in Happy Eyeballs (RFC 8305). */
const HEAD_START_MS = 200
/** The attempts that one step starts. The routes of a peer with many addresses take turns. */
const ATTEMPTS_PER_STEP = 4
/** Attempts in flight. A peer's best route may exceed the limit per peer, and use twice the limit per node. */
const MAX_ATTEMPTS = { route: 4, peer: 32, node: 256 }
/** How long the first handshake on a route holds back other attempts. It doubles, so that slow ones are left alone. */
const HANDSHAKE_MS = 1_000
/** The pause after repeated handshakes without a result. A gate charges a second of its rate for each rejection. */
const BACKOFF = { first: 250, max: 4_000, routes: 32 }

export interface RedialContext {
  readonly routes: Routes
  readonly dialTimeout: number
  /** The attempts in flight to all peers. */
  readonly inFlight: Set<object>
  /** Whether a connection on this route would still be of use. */
  isWanted(route: string): boolean
  /** Called repeatedly while a route lacks its relay. */
  needsRelay(relay: PeerId): void
  refused(): void
}

interface Attempt {
  readonly route: string
  /** Lower is better. */
  readonly rank: number
  readonly abort: AbortController
  /** Set once a process has responded: until when this handshake holds back others, in monotonic ms. */
  leadsUntil?: number
}

/**
 * Tries all routes side by side, and starts fresh attempts while earlier ones hang, because their retransmissions back
 * off. Only the first attempt with a response goes on to the costly part of its handshake.
 */
export class Redial {
  readonly #id: PeerId
  readonly #peer: string
  readonly #context: RedialContext
  readonly #attempts = new Set<Attempt>()
  readonly #triedAt = new Map<string, number>()
  readonly #since = performance.now()

  constructor(id: PeerId, context: RedialContext) {
    this.#id = id
    this.#peer = id.toString()
    this.#context = context
  }

  /** Starts the attempts that are due. */
  async step(): Promise<void> {
    const { routes, isWanted, needsRelay, refused } = this.#context
    if (routes.isForbidden(this.#peer)) return refused()
    const all = await routes.list(this.#id)
    const now = performance.now()
    for (const route of this.#triedAt.keys()) if (!all.includes(route)) this.#triedAt.delete(route)
    const due = all
      .map((route, index) => ({ route, index, at: this.#dueAt(route, index) }))
      .filter(({ route, at }) => at <= now && isWanted(route))
      .sort((a, b) => Math.sign(a.index) - Math.sign(b.index) || a.at - b.at)
    let started = 0
    for (const { route, index } of due) {
      const relay = routes.missingRelay(route)
      const rank = isDirect(route) ? Math.sign(index) : 2
      if (this.#isHeldBack(rank)) continue
      if (relay !== undefined) needsRelay(relay)
      else if (started < ATTEMPTS_PER_STEP && this.#makeRoom(route, index === 0)) {
        started++
        void this.#try({ route, rank, abort: new AbortController() })
      }
    }
  }

  /**
   * Aborts the attempts without a response. Handshakes go on unless `all` is set: if both peers dial, each might
   * otherwise end the connection that the other has chosen.
   */
  cancel(all: boolean): void {
    for (const attempt of this.#attempts) if (all || attempt.leadsUntil === undefined) this.#drop(attempt)
  }

  get isIdle(): boolean {
    return this.#attempts.size === 0
  }

  #dueAt(route: string, index: number): number {
    // The QUIC package cannot cancel a handshake, and a detour queries several nodes.
    const isCheap = isDirect(route) ? index === 0 && !route.includes('/quic') : route !== DETOUR_ROUTE
    const triedAt = this.#triedAt.get(route)
    const headStart = index > 0 && this.#triedAt.size === this.#attempts.size ? HEAD_START_MS : 0
    const next = triedAt === undefined ? this.#since + headStart : triedAt + (isCheap ? 1 : 2) * INTERVAL_MS
    const begun = this.#context.routes.paths.of(this.#peer).handshakes?.get(route)
    return begun === undefined ? next : Math.max(next, begun.at + backoff(BACKOFF.first, begun.count - 1, BACKOFF.max))
  }

  /** A worse route holds back no better one, since it may lead to another host or stay in use as a relayed path. */
  #isHeldBack(rank: number): boolean {
    const now = performance.now()
    return this.#attempts.values().some((other) => other.rank <= rank && (other.leadsUntil ?? 0) > now)
  }

  /** Spares a route's oldest attempt and its handshakes, so that a path of any delay connects in the end. */
  #makeRoom(route: string, isBest: boolean): boolean {
    const same = [...this.#attempts].filter((attempt) => attempt.route === route)
    const { size } = this.#context.inFlight
    const isFull = isBest
      ? size >= 2 * MAX_ATTEMPTS.node
      : size >= MAX_ATTEMPTS.node || this.#attempts.size >= MAX_ATTEMPTS.peer
    if (!isFull && same.length < MAX_ATTEMPTS.route) return true
    const stale = same.slice(1).find(({ leadsUntil }) => leadsUntil === undefined)
    if (stale !== undefined) this.#drop(stale)
    return stale !== undefined
  }

  async #try(attempt: Attempt): Promise<void> {
    const { routes, inFlight, dialTimeout, refused } = this.#context
    const { route, abort } = attempt
    this.#triedAt.set(route, performance.now())
    this.#attempts.add(attempt)
    inFlight.add(attempt)
    // The signal must never abort after a success: Node.js would destroy the socket.
    const timer = setTimeout(() => this.#drop(attempt), dialTimeout).unref()
    try {
      await routes.dial(this.#id, route, abort.signal, () => this.#responded(attempt))
    } catch (error) {
      abort.abort()
      if (routes.isForbidden(this.#peer) || routes.provesRefusal(this.#peer, route, error)) refused()
    } finally {
      clearTimeout(timer)
      this.#attempts.delete(attempt)
      inFlight.delete(attempt)
    }
  }

  #responded(attempt: Attempt): void {
    const { route, rank, abort } = attempt
    if (abort.signal.aborted || !this.#context.isWanted(route) || this.#isHeldBack(rank)) {
      this.#drop(attempt)
      return
    }
    const path = this.#context.routes.paths.of(this.#peer)
    path.handshakes ??= new BoundedMap(BACKOFF.routes)
    const [count, at] = [path.handshakes.get(route)?.count ?? 0, performance.now()]
    path.handshakes.touch(route, { count: count + 1, at })
    attempt.leadsUntil = at + backoff(HANDSHAKE_MS, count, BACKOFF.max)
    for (const other of this.#attempts) if (other.route === route && other.leadsUntil === undefined) this.#drop(other)
  }

  #drop(attempt: Attempt): void {
    this.#attempts.delete(attempt)
    this.#context.inFlight.delete(attempt)
    attempt.abort.abort()
  }
}
