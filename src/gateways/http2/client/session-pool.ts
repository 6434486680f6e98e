/** Pool of HTTP/2 connections to one peer. */

import { MeshError } from '../../../../protocols/errors.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import type { PeerSession } from './peer-session.ts'

/** `size` connections are kept, and `overflow` more are closed when idle. `checkout` is the wait limit in ms. */
export interface SessionPoolLimits {
  size: number
  overflow: number
  checkout: number
}

const POOL: SessionPoolLimits = { size: 10, overflow: 5, checkout: 5_000 }
/** Equal to the capacity of a full pool. */
const MAX_WAITING = 1_500

interface Waiter {
  readonly bulk: boolean
  take(session: PeerSession): void
  refuse(error: unknown): void
}

export interface SessionPoolHost {
  open(gone: (session: PeerSession) => void): Promise<PeerSession>
  after(ms: number, fn: () => void): { cancel(): void }
}

/**
 * Requests are multiplexed, so a new connection opens only when the stream limit is reached or a bulk transfer would
 * delay other requests.
 */
export class SessionPool {
  readonly #host: SessionPoolHost
  readonly #limits: SessionPoolLimits
  readonly #sessions = new Set<PeerSession>()
  readonly #waiting = new Set<Waiter>()
  #opening = false
  #closed = false

  constructor(host: SessionPoolHost, limits: SessionPoolLimits = POOL) {
    this.#host = host
    this.#limits = limits
  }

  get size(): number {
    return this.#sessions.size
  }

  get sessions(): Iterable<PeerSession> {
    return this.#sessions
  }

  /** Reserves a stream until `checkin`. Rejects with `ERR_BACKPRESSURE`, `ERR_PEER_UNREACHABLE` or `ERR_STOPPED`. */
  checkout(bulk: boolean): Promise<PeerSession> | PeerSession {
    const best = this.#best(bulk)
    if (best !== undefined) return this.#use(best, bulk)
    if (this.#closed) return Promise.reject(stoppedError())
    if (this.#waiting.size >= MAX_WAITING) return Promise.reject(full())
    const { promise, resolve, reject } = Promise.withResolvers<PeerSession>()
    const timer = this.#host.after(this.#limits.checkout, () => waiter.refuse(full()))
    const left = (): void => {
      timer.cancel()
      this.#waiting.delete(waiter)
    }
    const waiter: Waiter = {
      bulk,
      take: (session) => {
        left()
        resolve(this.#use(session, bulk))
      },
      refuse: (error) => {
        left()
        reject(error)
      }
    }
    this.#waiting.add(waiter)
    this.#grow()
    return promise
  }

  checkin(session: PeerSession, bulk: boolean): void {
    session.open--
    if (bulk) session.bulk--
    if (session.open === 0 && this.#sessions.size > this.#limits.size) {
      this.#sessions.delete(session)
      session.close()
    }
    this.#serve()
  }

  close(): void {
    this.#closed = true
    for (const session of this.#sessions) session.destroy()
    for (const waiter of this.#waiting) waiter.refuse(stoppedError())
  }

  /** Picks the least loaded session. While the pool can grow, each bulk transfer gets a session of its own. */
  #best(bulk: boolean, grows = this.#grows): PeerSession | undefined {
    let best: PeerSession | undefined
    for (const session of this.#sessions) {
      if (!session.hasCapacity || (grows && (session.bulk > 0 || (bulk && session.open > 0)))) continue
      if (best === undefined || weightOf(session) < weightOf(best)) best = session
    }
    return best
  }

  get #grows(): boolean {
    return this.#sessions.size < this.#limits.size + this.#limits.overflow
  }

  #use(session: PeerSession, bulk: boolean): PeerSession {
    session.open++
    if (bulk) session.bulk++
    return session
  }

  /** Opens one connection at a time, since one may be enough for all waiters. */
  #grow(): void {
    if (this.#opening || !this.#grows) return
    this.#opening = true
    const opened = this.#host.open((gone) => this.#sessions.delete(gone))
    opened.then(
      (session) => {
        this.#opening = false
        if (this.#closed) session.destroy()
        else this.#sessions.add(session)
        this.#serve()
      },
      (error: unknown) => {
        this.#opening = false
        this.#shareOrFail(error)
      }
    )
  }

  #serve(): void {
    for (const waiter of this.#waiting) {
      const session = this.#best(waiter.bulk)
      if (session === undefined) {
        this.#grow()
        return
      }
      waiter.take(session)
    }
  }

  /** After a failed connect, waiters share the existing sessions or fail. */
  #shareOrFail(error: unknown): void {
    for (const waiter of this.#waiting) {
      const session = this.#best(waiter.bulk, false)
      if (session === undefined) waiter.refuse(error)
      else waiter.take(session)
    }
  }
}

function weightOf({ open, bulk }: PeerSession): number {
  return open + bulk * 1_000
}

function full(): MeshError {
  return new MeshError('ERR_BACKPRESSURE', 'All connections to the peer are at their request limit. Retry later.')
}
