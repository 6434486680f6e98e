/** Publishes this node's host record and agent names in the DHT, following the announcement schedule. */

import { agentKey, hostKey } from '../../protocols/directory/keys.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Clock, Timer } from '../base/ports.ts'
import { AnnouncementSchedule } from './core/schedule.ts'
import type { DirectoryInit, DirectoryOptions, ProviderTable } from './types.ts'

/** How often to check whether the host record has been renewed or has new addresses. */
const RECORD_CHECK_MS = 60_000

export class DirectoryAnnouncer {
  readonly #peer: string
  readonly #routing: ProviderTable
  readonly #clock: Clock
  readonly #ownRecord: DirectoryInit['ownRecord']
  readonly #schedule: AnnouncementSchedule
  readonly #renewAfter: number
  /** For each provided name, the callbacks that await its first announcement. */
  readonly #known = new Map<string, Array<(error?: MeshError) => void> | 'announced'>()
  readonly #ending = new AbortController()
  #stored: { blob: Uint8Array; at: number } | undefined
  #storing: Promise<void> | undefined
  #timer: Timer | undefined
  #checkTimer: Timer | undefined
  #running = false

  constructor({ host, routing, clock, ownRecord }: DirectoryInit, options: DirectoryOptions) {
    this.#peer = host.peer
    this.#routing = routing
    this.#clock = clock
    this.#ownRecord = ownRecord
    this.#renewAfter = options.renewAfter
    this.#schedule = new AnnouncementSchedule({
      renewAfter: options.renewAfter,
      retryAfter: options.retryAfter,
      gap: 1_000 / options.announcementsPerSecond,
      concurrency: options.concurrency
    })
  }

  start(): void {
    if (this.#ending.signal.aborted) return
    this.#running = true
    this.#pump()
    this.#scheduleCheck()
  }

  stop(): void {
    this.#running = false
    this.#timer?.cancel()
    this.#checkTimer?.cancel()
    this.#ending.abort()
    for (const name of this.#known.keys()) this.#giveUp(name, stopped())
  }

  provide(name: string): void {
    agentKey(name)
    if (!this.#known.has(name)) this.#known.set(name, [])
    this.#schedule.add(name, this.#clock.monotonic())
    this.#pump()
  }

  withdraw(name: string): void {
    this.#giveUp(name, new MeshError('ERR_NO_RESPONDERS', `Agent '${name}' is no longer provided by this node.`))
    this.#schedule.remove(name)
    if (this.#running) this.#routing.withdraw?.(agentKey(name)).catch(() => {})
  }

  /** Calls `fn` when the name is announced or abandoned. Returns false if the name is not provided. */
  whenAnnounced(name: string, fn: (error?: MeshError) => void): boolean {
    const waiting = this.#known.get(name)
    if (this.#ending.signal.aborted) fn(stopped())
    else if (waiting === undefined) return false
    else if (waiting === 'announced') fn()
    else waiting.push(fn)
    return true
  }

  #pump(): void {
    if (!this.#running) return
    const now = this.#clock.monotonic()
    const name = this.#schedule.take(now)
    if (name !== undefined) void this.#announce(name)
    this.#timer?.cancel()
    const due = this.#schedule.nextDue()
    // Starts one announcement per call. The next is due after the gap, or when this one ends.
    if (due !== undefined) this.#timer = this.#clock.after(Math.max(0, due - now), () => this.#pump())
  }

  async #announce(name: string): Promise<void> {
    let succeeded = false
    try {
      await this.#storeRecord()
      await this.#routing.provide(agentKey(name), { signal: this.#ending.signal })
      succeeded = true
    } catch {
      // No peer is connected yet, or all refused. The schedule retries.
    }
    this.#schedule.done(name, succeeded, this.#clock.monotonic())
    if (succeeded) this.#notify(name)
    this.#pump()
  }

  #notify(name: string): void {
    const waiting = this.#known.get(name)
    if (waiting === undefined) return
    this.#known.set(name, 'announced')
    if (waiting !== 'announced') for (const fn of waiting) fn()
  }

  #giveUp(name: string, error: MeshError): void {
    const waiting = this.#known.get(name)
    this.#known.delete(name)
    if (Array.isArray(waiting)) for (const fn of waiting) fn(error)
  }

  #scheduleCheck(): void {
    this.#checkTimer = this.#clock.after(RECORD_CHECK_MS, () => {
      this.#scheduleCheck()
      // A failure is retried at the next check.
      if (this.#stored !== undefined && this.#known.size > 0) this.#storeRecord().catch(() => {})
    })
  }

  /** Stores the host record if it has changed or is due. A provider record is useless without these addresses. */
  #storeRecord(): Promise<void> {
    const now = this.#clock.monotonic()
    const blob = this.#ownRecord()?.blob
    if (blob !== undefined && this.#stored?.blob === blob && now - this.#stored.at < this.#renewAfter) {
      return Promise.resolve()
    }
    this.#storing ??= this.#put(blob, now).finally(() => {
      this.#storing = undefined
    })
    return this.#storing
  }

  async #put(blob: Uint8Array | undefined, now: number): Promise<void> {
    if (blob === undefined) throw new MeshError('ERR_STOPPED', "This node's member record is not signed yet.")
    const taken = await this.#routing.put(hostKey(this.#peer), blob, { signal: this.#ending.signal })
    if (taken === 0) throw new MeshError('ERR_PEER_UNREACHABLE', "No DHT peer accepted this node's host record.")
    this.#stored = { blob, at: now }
  }
}

function stopped(): MeshError {
  return new MeshError('ERR_STOPPED', 'the node is stopped')
}
