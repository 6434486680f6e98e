import { MeshError } from '../../protocols/errors.ts'
import type { Clock } from '../base/ports.ts'
import type { MeshSnapshot } from '../monitoring/types.ts'
import type { Connection } from './backend.ts'
import { History } from './core/history.ts'
import { Viewers } from './core/viewers.ts'

/** Rates need two reports, so the first snapshots would chart a false zero. */
const WARM_UP_SNAPSHOTS = 2
/** A node that hangs keeps its connection open. Its last snapshot must not pass for the current state. */
const STALE_MS = 10_000

/**
 * Shares one stream of snapshots between all open pages. The first page starts it, and it ends when no page holds a
 * lease, so a dashboard without viewers costs the mesh nothing.
 */
export class SnapshotFeed {
  readonly history = new History()
  readonly #viewers = new Viewers()
  readonly #backend: Connection
  readonly #clock: Clock
  readonly #signal: AbortSignal
  /** Undefined while there is no stream. */
  #latest: Promise<MeshSnapshot> | undefined
  #receivedAt = 0

  constructor(backend: Connection, clock: Clock, signal: AbortSignal) {
    this.#backend = backend
    this.#clock = clock
    this.#signal = signal
  }

  snapshot(viewer: string, hidden: boolean): Promise<MeshSnapshot> {
    const now = this.#clock.monotonic()
    this.#viewers.renew(viewer, hidden, now)
    if (this.#latest === undefined) {
      this.#receivedAt = now
      this.#latest = new Promise((resolve, reject) => void this.#follow(resolve, reject))
    }
    if (now - this.#receivedAt > STALE_MS) {
      const message = `The dashboard's node has not answered for over ${STALE_MS} ms. It may be blocked or suspended.`
      return Promise.reject(new MeshError('ERR_TIMEOUT', message))
    }
    return this.#latest
  }

  leave(viewer: string): void {
    this.#viewers.leave(viewer, this.#clock.monotonic())
  }

  async #follow(resolve: (first: MeshSnapshot) => void, reject: (error: unknown) => void): Promise<void> {
    const ended = new AbortController()
    try {
      const snapshots = this.#backend.stream('dashboardWatch', {}, AbortSignal.any([this.#signal, ended.signal]))
      let received = 0
      for await (const snapshot of snapshots as AsyncIterable<MeshSnapshot>) {
        resolve(snapshot)
        this.#receivedAt = this.#clock.monotonic()
        this.#latest = Promise.resolve(snapshot)
        if (++received > WARM_UP_SNAPSHOTS) this.history.add(snapshot.at, snapshot.agents)
        if (!this.#viewers.anyAt(this.#clock.monotonic())) break
      }
      reject(new MeshError('ERR_STOPPED', 'The node has stopped.'))
    } catch (error) {
      // After the first snapshot this has no effect. The next poll starts a new stream, which reports the cause.
      reject(error)
    } finally {
      ended.abort()
      this.#latest = undefined
    }
  }
}
