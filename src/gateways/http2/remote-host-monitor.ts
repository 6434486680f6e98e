/** Long-polls a remote HTTP/2 node for its agents, and tracks its health and round-trip time. */

import { checkControl } from '../../../protocols/envelope/decoded-size/check.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { errorOf } from '../../../protocols/http2/problem.ts'
import { backoff } from '../../base/core/retry.ts'
import type { RandomSource, Timer } from '../../base/ports.ts'
import type { ForeignTable } from '../../routing/foreign-hosts.ts'
import { RemoteHost, type RemoteHostComponents } from './remote-host.ts'

/** How long the peer may hold a poll. An unresponsive peer is detected after this time plus the grace period. */
const LONG_POLL_MS = 10_000
const GRACE_MS = 5_000
const MIN_POLL_INTERVAL_MS = 100
/** Exponential backoff with full jitter after a failed poll. */
const BACKOFF_BASE_MS = 250
const BACKOFF_MAX_MS = 10_000
/** Enough for about 100,000 names. */
const MAX_LIST_BYTES = 2 ** 22

export interface RemoteHostMonitorComponents extends RemoteHostComponents {
  /** If set, only these of the peer's agents are announced. */
  agents: readonly string[] | undefined
  hosts: ForeignTable
  rng: RandomSource
}

/**
 * The agents of an unresponsive peer are withdrawn until it answers again. Sends that name the peer are still tried.
 */
export class RemoteHostMonitor {
  readonly #components: RemoteHostMonitorComponents
  #announced = new Set<string>()
  #etag: string | undefined
  #failures = 0
  #timer: Timer | undefined
  #cancel: (() => void) | undefined
  #stopped = false

  constructor(components: RemoteHostMonitorComponents) {
    this.#components = components
  }

  start(): void {
    this.#components.hosts.up(new RemoteHost(this.#components))
    void this.#follow()
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    this.#cancel?.()
    this.#components.hosts.down(this.#components.origin)
    this.#components.peer.close()
  }

  async #follow(): Promise<void> {
    while (!this.#stopped) {
      try {
        await this.#poll()
        this.#failures = 0
        // A peer that sends no ETag cannot hold a poll, so it is polled slowly.
        await this.#pause(this.#etag === undefined ? LONG_POLL_MS : MIN_POLL_INTERVAL_MS)
      } catch (error) {
        // A saturated peer keeps its agents, so that callers see backpressure and not a missing agent.
        if (!(error instanceof MeshError && error.code === 'ERR_BACKPRESSURE')) this.#announce([])
        this.#etag = undefined
        await this.#pause(backoff(BACKOFF_BASE_MS, this.#failures++, BACKOFF_MAX_MS) * this.#components.rng.random())
      }
    }
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#timer = this.#components.clock.after(ms, resolve)
    })
  }

  /** Performs one long poll. */
  async #poll(): Promise<void> {
    const { peer, hosts, origin, agents } = this.#components
    const rtt = await peer.ping()
    if (rtt !== undefined) hosts.measured(origin, rtt)
    const known =
      this.#etag === undefined ? {} : { 'if-none-match': this.#etag, prefer: `wait=${LONG_POLL_MS / 1_000}` }
    const response = await peer.ask({
      headers: { ':method': 'GET', ':path': '/agents', ...known },
      body: '',
      timeout: LONG_POLL_MS + GRACE_MS,
      cancellable: (cancel) => {
        this.#cancel = cancel
      }
    })
    const body = await response.body(MAX_LIST_BYTES)
    if (response.status === 304) return
    if (response.status !== 200) throw errorOf(response.status, body)
    const listed = namesIn(body)
    this.#etag = response.headers.etag
    if (!this.#stopped) this.#announce(agents === undefined ? listed : listed.filter((name) => agents.includes(name)))
  }

  #announce(names: readonly string[]): void {
    const { hosts, origin } = this.#components
    const now = new Set(names)
    for (const name of this.#announced) if (!now.has(name)) hosts.withdraw(origin, name)
    for (const name of now) hosts.announce(origin, name)
    this.#announced = now
  }
}

function namesIn(body: Uint8Array): string[] {
  checkControl(body, 'json')
  const { agents } = JSON.parse(Buffer.from(body).toString('utf8')) as { agents?: unknown }
  if (Array.isArray(agents) && agents.every((name) => typeof name === 'string' && name !== '')) return agents
  throw new MeshError('ERR_PROTOCOL', "The peer's response to GET /agents is not a list of agent names")
}
