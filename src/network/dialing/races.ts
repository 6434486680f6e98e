/** Connects to peers: with one pass over their routes, or until a lost peer is back. */

import type { Connection, Libp2p, PeerId } from '@libp2p/interface'
import { abortable } from '../../base/deadline.ts'
import { untilAborted } from '../errors.ts'
import { isDirect } from './known-paths.ts'
import { Pass, type PassOptions } from './pass.ts'
import { Race } from './race.ts'
import type { Routes } from './routes.ts'

const STEP_MS = 100
/** Time between two steps beyond this is a stall. */
const MAX_STEP_MS = 120
/** How long direct routes are tried after a relay has won, and how long a relay is dialled after it was last needed. */
const LINGER_MS = 2_000

/** The addresses that a pass tries in the background. A peer chooses them, and they are tried again and again. */
const MAX_BACKGROUND_ROUTES = 32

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
  readonly race: Race
  /** Each with a listener for the peer's new connections. */
  readonly passes: Map<Pass, (connection: Connection) => void>
  readonly waiters: Set<Waiter>
  /** Until when a direct connection is sought even without a waiter, in monotonic ms. */
  directUntil: number
}

/** Runs one `Race` for each peer that some caller waits for. A connection that the peer has dialled ends the wait too. */
export class Races {
  readonly #libp2p: Libp2p
  readonly #routes: Routes
  readonly #dialTimeout: number
  readonly #targets = new Map<string, Target>()
  readonly #inFlight = new Set<object>()
  #timer: NodeJS.Timeout | undefined
  /** The latest step, in monotonic ms, and the sum of the stalls before it. */
  #steppedAt = 0
  #stalled = 0

  constructor(libp2p: Libp2p, routes: Routes, dialTimeout: number) {
    this.#libp2p = libp2p
    this.#routes = routes
    this.#dialTimeout = dialTimeout
    libp2p.addEventListener('connection:open', ({ detail }) => this.#opened(detail))
  }

  /** Tries each selected route once. Rejects with the routes' errors, or with the reason of the signal. */
  async once(id: PeerId, signal: AbortSignal, options: PassOptions & Pick<Goal, 'accepts'>): Promise<Connection> {
    const open = this.#find(id, options.accepts)
    if (open !== undefined) return open
    if (this.#libp2p.status !== 'started') throw stopped()
    const { promise, resolve, reject } = Promise.withResolvers<Connection>()
    const pass = new Pass(options, this.#now(), reject)
    const { passes, race } = this.#target(id)
    passes.set(pass, (connection) => {
      if (options.accepts(connection) && passes.delete(pass)) resolve(connection)
    })
    void race.step()
    return abortable(promise, signal, () => signal.reason).finally(() => passes.delete(pass))
  }

  /** Makes one pass over the peer's own addresses. */
  direct(id: PeerId, signal: AbortSignal, isBackground = false): Promise<Connection> {
    return this.once(id, signal, {
      isBackground,
      accepts: ({ direct }) => direct,
      select: (known) => known.filter(isDirect).slice(0, isBackground ? MAX_BACKGROUND_ROUTES : undefined)
    })
  }

  /** See `Host.reconnect`. */
  async reconnect(id: PeerId, signal?: AbortSignal, goal: Goal = ANY_CONNECTION): Promise<RedialOutcome> {
    if (this.#find(id, goal.accepts) !== undefined) return 'connected'
    const { promise, resolve } = Promise.withResolvers<RedialOutcome>()
    const waiter = { ...goal, resolve }
    const target = this.#target(id)
    target.waiters.add(waiter)
    if (!signal?.aborted) void target.race.step()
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

  /** Clears the timer, and closes the sockets of all attempts, which would keep the process alive. */
  stop(): void {
    for (const target of this.#targets.values()) {
      target.directUntil = 0
      for (const pass of target.passes.keys()) pass.fail(stopped())
      target.passes.clear()
      target.race.cancel()
    }
    this.#targets.clear()
    this.#clearTimer()
  }

  #target(id: PeerId): Target {
    const known = this.#targets.get(id.toString())
    if (known !== undefined && this.#isBusy(known)) return known
    const passes: Target['passes'] = new Map()
    const race = new Race(id, {
      routes: this.#routes,
      dialTimeout: this.#dialTimeout,
      inFlight: this.#inFlight,
      now: () => this.#now(),
      passes: () => [...passes.keys()],
      repeats: (route) => this.#repeats(target, isDirect(route)),
      needsRelay: (relay) => this.seek(relay, LINGER_MS),
      dialRelay: (relay, signal) => this.direct(relay, signal),
      refused: () => {
        for (const waiter of target.waiters) waiter.resolve('refused')
      }
    })
    const target: Target = { id, race, passes, waiters: known?.waiters ?? new Set(), directUntil: 0 }
    this.#targets.set(id.toString(), target)
    if (this.#timer === undefined) this.#steppedAt = performance.now()
    // After a stall, timers fire before sockets are polled, so a response may be waiting.
    this.#timer ??= setInterval(() => setImmediate(() => this.#tick()), STEP_MS).unref()
    return target
  }

  #find(id: PeerId, accepts: Goal['accepts']): Connection | undefined {
    return this.#libp2p.getConnections(id).find((connection) => connection.status === 'open' && accepts(connection))
  }

  #isBusy(target: Target): boolean {
    return !target.race.isIdle || target.passes.size > 0 || this.#repeats(target, true)
  }

  #repeats({ id, waiters, directUntil }: Target, isDirectRoute: boolean): boolean {
    if (this.#libp2p.status !== 'started') return false
    if (waiters.values().some((waiter) => waiter.isNeeded())) return true
    return isDirectRoute && performance.now() < directUntil && !this.#find(id, ({ direct }) => direct)
  }

  /** Leaves out stalls. A busy process would take its own delay for dead addresses, and add further handshakes. */
  #now(at: number = performance.now()): number {
    return (this.#timer === undefined ? at : Math.min(at, this.#steppedAt + MAX_STEP_MS)) - this.#stalled
  }

  #tick(): void {
    const at = performance.now()
    this.#stalled = at - this.#now(at)
    this.#steppedAt = at
    for (const [peer, target] of this.#targets) {
      for (const waiter of target.waiters) if (!waiter.isNeeded()) waiter.resolve('connected')
      if (this.#isBusy(target)) void target.race.step()
      else if (target.waiters.size === 0) this.#targets.delete(peer)
    }
    if (this.#targets.size === 0) this.#clearTimer()
  }

  #clearTimer(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  #opened(connection: Connection): void {
    const target = this.#targets.get(connection.remotePeer.toString())
    if (target === undefined || connection.status !== 'open') return
    if (connection.direct) target.directUntil = 0
    else if (target.waiters.size > 0) this.seek(target.id, LINGER_MS)
    for (const waiter of target.waiters) if (waiter.accepts(connection)) waiter.resolve('connected')
    for (const opened of target.passes.values()) opened(connection)
  }
}

function stopped(): Error {
  return new Error('this node has stopped')
}
