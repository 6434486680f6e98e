/** The sessions of a server with `sessions: 'per-caller'` or `'per-client'`. */

import { MeshError, toRemoteShape } from '../../../../protocols/errors.ts'
import { BoundedSet } from '../../../base/core/collections/bounded-map.ts'
import { fitsShare, RESERVE, Shares } from '../../../base/core/flow/fair-share.ts'
import { abortable } from '../../../base/deadline.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import type { McpCommandServer, McpUrlServer } from '../config.ts'
import type { Location } from './frames.ts'
import type { HostedSession } from './hosted-session.ts'
import type { RelayedCall } from './relayed-call.ts'

/** A session that was used more recently is not ended to make room. */
const MIN_IDLE_MS = 60_000
const MAX_CLOSED = 4_096
const MAX_PROCESSES = 32
const MAX_URL_SESSIONS = 1_024
const IDLE_TIMEOUT_MS = 1_800_000

type SessionEnd = 'idle' | 'evicted' | 'lost' | 'closed'
type User = Pick<RelayedCall, 'caller' | 'client' | 'profile'>

export interface CallerSessionsOptions {
  readonly name: string
  readonly clock: Clock
  readonly server: McpCommandServer | McpUrlServer
  create(opener: User): HostedSession
  onEnded(caller: string, reason: SessionEnd): void
}

export interface Lease extends Disposable {
  readonly session: HostedSession
}

interface Entry {
  readonly key: string
  readonly caller: string
  readonly session: HostedSession
  readonly ready: Promise<void>
  leases: number
  /** Monotonic ms. */
  usedAt: number
  timer?: Timer
}

/** Bounded pool with one session per caller or client. Callers pay for their clients. A session in use is never evicted. */
export class CallerSessions {
  readonly isPerClient: boolean
  readonly #maxSessions: number
  readonly #options: CallerSessionsOptions
  readonly #entries = new Map<string, Entry>()
  readonly #closing = new Set<Promise<void>>()
  readonly #shares = new Shares()
  /** Another gateway may still hold a subscription of a client that has left, and would open a new session for it. */
  readonly #closed = new BoundedSet<string>(MAX_CLOSED)
  #stopped = false

  constructor(options: CallerSessionsOptions) {
    const { server } = options
    this.#options = options
    this.isPerClient = server.sessions === 'per-client'
    this.#maxSessions = server.maxSessions ?? ('url' in server ? MAX_URL_SESSIONS : MAX_PROCESSES)
  }

  locate(user: User): Location {
    const hasRoom = this.#fits(user.caller) || this.#evictable(user.caller) !== undefined
    return { present: this.#entries.has(this.#keyOf(user)), hasRoom }
  }

  /** Ends a client's own session, with its calls. */
  close({ client, profile }: User): void {
    if (!this.isPerClient || !profile.id) return
    this.#closed.add(client)
    const entry = this.#entries.get(client)
    if (entry !== undefined) this.#end(entry, 'closed')
  }

  async lease(call: RelayedCall): Promise<Lease> {
    const entry = this.#entries.get(this.#keyOf(call)) ?? this.#open(call)
    entry.leases++
    entry.timer?.cancel()
    const release = (): void => this.#release(entry)
    try {
      await abortable(entry.ready, call.signal)
    } catch (error) {
      release()
      throw error
    }
    return { session: entry.session, [Symbol.dispose]: release }
  }

  async stop(): Promise<void> {
    this.#stopped = true
    for (const entry of this.#entries.values()) this.#end(entry)
    await Promise.all(this.#closing)
  }

  #open(call: RelayedCall): Entry {
    const { name, server, clock } = this.#options
    if (this.#stopped) throw stoppedError()
    const [key, caller] = [this.#keyOf(call), call.caller]
    if (this.#closed.has(key)) throw new MeshError('ERR_SESSION_EXPIRED', 'The client has ended its session.')
    if (!this.#fits(caller)) {
      const idle = this.#evictable(caller)
      const message = `All ${this.#maxSessions} sessions of "${name}" are in use. Try again later, add a host, or raise "maxSessions".`
      if (idle === undefined) throw new MeshError('ERR_OVERLOADED', message)
      this.#end(idle, 'evicted')
    }
    const session = this.#options.create(call)
    const ready = session.connect(server.trustRoots ? call : undefined).catch((cause: unknown) => {
      this.#end(entry)
      const message = `A session of "${name}" could not be opened, so the call did not run. ${toRemoteShape(cause).message}`
      throw new MeshError('ERR_LINK_CLOSED', message, { cause })
    })
    const entry: Entry = { key, caller, session, ready, leases: 0, usedAt: clock.monotonic() }
    // The supervisor's own session probes a URL.
    ready.then(() => !('url' in server) && session.upstream.monitor()).catch(() => {})
    session.upstream.lost.catch(() => this.#end(entry, 'lost'))
    this.#entries.set(key, entry)
    this.#shares.add(caller, 1)
    return entry
  }

  #release(entry: Entry): void {
    const { clock, server } = this.#options
    entry.usedAt = clock.monotonic()
    if (--entry.leases > 0 || this.#entries.get(entry.key) !== entry) return
    entry.timer = clock.after(Number(server.sessionIdleTimeout ?? IDLE_TIMEOUT_MS), () => this.#end(entry, 'idle'))
  }

  #keyOf({ caller, client }: User): string {
    return this.isPerClient ? client : caller
  }

  /** The last place of a reserve is never given out, so even the smallest limit leaves one for another caller. */
  #fits(caller: string): boolean {
    const reserve = this.isPerClient ? Math.ceil(RESERVE * this.#maxSessions) + 1 : 0
    return fitsShare(this.#maxSessions, this.#shares.total, this.#shares.of(caller), 1, reserve)
  }

  /** The longest idle session of the caller that has the most. A caller evicts only its own, or a larger caller's. */
  #evictable(caller: string): Entry | undefined {
    const before = this.#options.clock.monotonic() - MIN_IDLE_MS
    const lead = (entry: Entry): number => this.#shares.of(entry.caller) - this.#shares.of(caller)
    return [...this.#entries.values()]
      .filter((entry) => entry.leases === 0 && entry.usedAt <= before && (entry.caller === caller || lead(entry) > 0))
      .sort((a, b) => lead(b) - lead(a) || a.usedAt - b.usedAt)[0]
  }

  #end(entry: Entry, reason?: SessionEnd): void {
    if (this.#entries.get(entry.key) !== entry) return
    this.#entries.delete(entry.key)
    this.#shares.add(entry.caller, -1)
    entry.timer?.cancel()
    const closing: Promise<void> = entry.session.upstream.close().finally(() => this.#closing.delete(closing))
    this.#closing.add(closing)
    if (reason !== undefined) this.#options.onEnded(entry.caller, reason)
  }
}
