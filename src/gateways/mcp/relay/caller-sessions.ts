/** The sessions of a server with `sessions: 'per-caller'`. */

import { MeshError, toRemoteShape } from '../../../../protocols/errors.ts'
import { abortable } from '../../../base/deadline.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import type { Location } from './frames.ts'
import type { HostedSession } from './hosted-session.ts'
import type { RelayedCall } from './relayed-call.ts'

/** A session that was used more recently is not ended to make room. */
const MIN_IDLE_MS = 60_000

type SessionEnd = 'idle' | 'evicted' | 'lost'

export interface CallerSessionsOptions {
  readonly name: string
  readonly clock: Clock
  readonly maxSessions: number
  readonly idleTimeout: number
  readonly trustRoots: boolean
  readonly hasProcesses: boolean
  create(): HostedSession
  onEnded(caller: string, reason: SessionEnd): void
}

export interface Lease extends Disposable {
  readonly session: HostedSession
}

interface Entry {
  readonly session: HostedSession
  readonly ready: Promise<void>
  leases: number
  /** Monotonic ms. */
  usedAt: number
  timer?: Timer
}

/** Bounded pool with one session per caller. A session in use is never ended. */
export class CallerSessions {
  readonly #options: CallerSessionsOptions
  readonly #entries = new Map<string, Entry>()
  readonly #closing = new Set<Promise<void>>()
  #stopped = false

  constructor(options: CallerSessionsOptions) {
    this.#options = options
  }

  locate(caller: string): Location {
    const hasRoom = this.#entries.size < this.#options.maxSessions || this.#longestIdle() !== undefined
    return { present: this.#entries.has(caller), hasRoom }
  }

  async lease(call: RelayedCall): Promise<Lease> {
    const entry = this.#entries.get(call.caller) ?? this.#open(call)
    entry.leases++
    entry.timer?.cancel()
    const release = (): void => this.#release(call.caller, entry)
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
    for (const [caller, entry] of this.#entries) this.#end(caller, entry)
    await Promise.all(this.#closing)
  }

  #open(call: RelayedCall): Entry {
    const { name, maxSessions, trustRoots, hasProcesses, clock } = this.#options
    if (this.#stopped) throw new MeshError('ERR_STOPPED', 'The node is stopped.')
    if (this.#entries.size >= maxSessions) {
      const idle = this.#longestIdle()
      const message = `All ${maxSessions} sessions of "${name}" are in use. Try again later, add a host, or raise "maxSessions".`
      if (idle === undefined) throw new MeshError('ERR_OVERLOADED', message)
      this.#end(...idle, 'evicted')
    }
    const session = this.#options.create()
    const ready = session.connect(trustRoots ? call : undefined).catch((cause: unknown) => {
      this.#end(call.caller, entry)
      const message = `A session of "${name}" could not be opened, so the call did not run. ${toRemoteShape(cause).message}`
      throw new MeshError('ERR_LINK_CLOSED', message, { cause })
    })
    const entry: Entry = { session, ready, leases: 0, usedAt: clock.monotonic() }
    // The supervisor's own session probes a URL.
    ready.then(() => hasProcesses && session.upstream.monitor()).catch(() => {})
    session.upstream.lost.catch(() => this.#end(call.caller, entry, 'lost'))
    this.#entries.set(call.caller, entry)
    return entry
  }

  #release(caller: string, entry: Entry): void {
    const { clock, idleTimeout } = this.#options
    entry.usedAt = clock.monotonic()
    if (--entry.leases > 0 || this.#entries.get(caller) !== entry) return
    entry.timer = clock.after(idleTimeout, () => this.#end(caller, entry, 'idle'))
  }

  #longestIdle(): [string, Entry] | undefined {
    const before = this.#options.clock.monotonic() - MIN_IDLE_MS
    const idle = [...this.#entries].filter(([, { leases, usedAt }]) => leases === 0 && usedAt <= before)
    return idle.sort(([, a], [, b]) => a.usedAt - b.usedAt)[0]
  }

  #end(caller: string, entry: Entry, reason?: SessionEnd): void {
    if (this.#entries.get(caller) !== entry) return
    this.#entries.delete(caller)
    entry.timer?.cancel()
    const closing: Promise<void> = entry.session.upstream.close().finally(() => this.#closing.delete(closing))
    this.#closing.add(closing)
    if (reason !== undefined) this.#options.onEnded(caller, reason)
  }
}
