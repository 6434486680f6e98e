/** Dials lost peers until they are connected again. */

import type { Connection, Libp2p, PeerId } from '@libp2p/interface'
import { untilAborted } from '../errors.ts'
import { isDirect } from './known-paths.ts'
import { Redial } from './redial.ts'
import type { Routes } from './routes.ts'

const STEP_MS = 100
/** How long direct routes are tried after a relay has won, and how long a relay is dialled after it was last needed. */
const LINGER_MS = 2_000

export type RedialOutcome = 'connected' | 'refused'

interface Goal {
  /** Whether an open connection ends the wait. */
  accepts(connection: Connection): boolean
  /** Polled. False ends the wait with 'connected'. */
  isNeeded(): boolean
}

const ANY_CONNECTION: Goal = { accepts: () => true, isNeeded: () => true }

interface Waiter extends Goal {
  resolve(outcome: RedialOutcome): void
}

interface Target {
  readonly id: PeerId
  readonly redial: Redial
  readonly waiters: Set<Waiter>
  /** Until when a direct connection is sought even without a waiter, in monotonic ms. */
  directUntil: number
}

/**
 * Runs one `Redial` for each peer that some caller waits for. libp2p's own dial is too slow for this: it tries one
 * address at a time and relays last, and each private address of a host behind NAT is silent for the address timeout.
 */
export class Redialer {
  readonly #libp2p: Libp2p
  readonly #routes: Routes
  readonly #dialTimeout: number
  readonly #targets = new Map<string, Target>()
  readonly #inFlight = new Set<object>()
  #timer: NodeJS.Timeout | undefined

  constructor(libp2p: Libp2p, routes: Routes, dialTimeout: number) {
    this.#libp2p = libp2p
    this.#routes = routes
    this.#dialTimeout = dialTimeout
    libp2p.addEventListener('connection:open', ({ detail }) => this.#opened(detail))
  }

  /** See `Host.reconnect`. */
  async reconnect(id: PeerId, signal?: AbortSignal, goal: Goal = ANY_CONNECTION): Promise<RedialOutcome> {
    if (this.#has(id, goal.accepts)) return 'connected'
    const { promise, resolve } = Promise.withResolvers<RedialOutcome>()
    const waiter = { ...goal, resolve }
    const target = this.#target(id)
    target.waiters.add(waiter)
    if (!signal?.aborted) this.#step(target)
    return untilAborted(promise, `Dialling ${id}`, signal).finally(() => target.waiters.delete(waiter))
  }

  /** Seeks a direct connection for `ms`, even if the peer refuses, as a relay does while it restarts. */
  seek(id: PeerId, ms: number): void {
    if (this.#libp2p.status !== 'started') return
    const target = this.#target(id)
    target.directUntil = Math.max(target.directUntil, performance.now() + ms)
  }

  stopSeeking(peer: string): void {
    const target = this.#targets.get(peer)
    if (target !== undefined) target.directUntil = 0
  }

  wasRelayed(peer: string): boolean {
    return !this.#routes.paths.of(peer).worked.every(isDirect)
  }

  /** Closes the sockets of all attempts, which would keep the process alive. */
  stop(): void {
    for (const target of this.#targets.values()) {
      target.directUntil = 0
      target.redial.cancel(true)
    }
  }

  #target(id: PeerId): Target {
    const known = this.#targets.get(id.toString())
    if (known?.redial.isIdle === false || (known !== undefined && this.#isWanted(known, true))) return known
    const redial = new Redial(id, {
      routes: this.#routes,
      dialTimeout: this.#dialTimeout,
      inFlight: this.#inFlight,
      isWanted: (route) => this.#isWanted(target, isDirect(route)),
      needsRelay: (relay) => this.seek(relay, LINGER_MS),
      refused: () => {
        for (const waiter of target.waiters) waiter.resolve('refused')
      }
    })
    const target: Target = { id, redial, waiters: known?.waiters ?? new Set(), directUntil: 0 }
    this.#targets.set(id.toString(), target)
    this.#timer ??= setInterval(() => this.#tick(), STEP_MS).unref()
    return target
  }

  #has(id: PeerId, accepts: Goal['accepts']): boolean {
    return this.#libp2p.getConnections(id).some((connection) => connection.status === 'open' && accepts(connection))
  }

  #isWanted({ id, waiters, directUntil }: Target, isDirectRoute: boolean): boolean {
    if (this.#libp2p.status !== 'started') return false
    if (waiters.values().some((waiter) => waiter.isNeeded())) return true
    return isDirectRoute && performance.now() < directUntil && !this.#has(id, ({ direct }) => direct)
  }

  #tick(): void {
    for (const [peer, target] of this.#targets) {
      for (const waiter of target.waiters) if (!waiter.isNeeded()) waiter.resolve('connected')
      if (!this.#step(target) && target.waiters.size === 0 && target.redial.isIdle) this.#targets.delete(peer)
    }
    if (this.#targets.size > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  /** Returns whether the peer is still dialled. */
  #step(target: Target): boolean {
    const isWanted = this.#isWanted(target, true)
    // A step fails only on a malformed address that the peer has announced.
    if (isWanted) target.redial.step().catch(() => {})
    else target.redial.cancel(false)
    return isWanted
  }

  #opened(connection: Connection): void {
    const target = this.#targets.get(connection.remotePeer.toString())
    if (target === undefined || connection.status !== 'open') return
    if (connection.direct) target.directUntil = 0
    else if (target.waiters.size > 0) this.seek(target.id, LINGER_MS)
    for (const waiter of target.waiters) if (waiter.accepts(connection)) waiter.resolve('connected')
  }
}
