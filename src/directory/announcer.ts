/** Publishes this node's host record and agent names in the DHT, following the announcement schedule. */

import { PROVIDER_LIFETIME } from '../../protocols/directory/constants.ts'
import { agentKey, hostKey } from '../../protocols/directory/keys.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Clock, Timer } from '../base/ports.ts'
import { stoppedError } from '../base/stopped-error.ts'
import { AnnouncementSchedule, type ScheduleOptions } from './core/schedule.ts'
import type { DirectoryInit, ProviderTable } from './types.ts'

/** How often to check whether the host record has been renewed or has new addresses. */
const RECORD_CHECK_MS = 60_000
/** At 20 announcements a second, 10,000 agents take about 8 minutes. */
const SCHEDULE: ScheduleOptions = { renewAfter: PROVIDER_LIFETIME / 2, retryAfter: 5_000, gap: 50, concurrency: 4 }

export class DirectoryAnnouncer {
  readonly #peer: string
  readonly #routing: ProviderTable
  readonly #clock: Clock
  readonly #ownRecord: DirectoryInit['ownRecord']
  readonly #schedule: AnnouncementSchedule
  readonly #renewAfter: number
  /** The state of each provided name. It has a promise only while its first announcement is awaited. */
  readonly #known = new Map<string, 'pending' | PromiseWithResolvers<void> | 'announced'>()
  readonly #ending = new AbortController()
  #stored: { blob: Uint8Array; at: number } | undefined
  #storing: Promise<void> | undefined
  #timer: Timer | undefined
  #checkTimer: Timer | undefined
  #running = false

  constructor({ host, routing, clock, ownRecord, schedule }: DirectoryInit) {
    const options = { ...SCHEDULE, ...schedule }
    this.#peer = host.peer
    this.#routing = routing
    this.#clock = clock
    this.#ownRecord = ownRecord
    this.#renewAfter = options.renewAfter
    this.#schedule = new AnnouncementSchedule(options)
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
    for (const name of this.#known.keys()) this.#giveUp(name, stoppedError())
  }

  provide(name: string): void {
    agentKey(name)
    if (!this.#known.has(name)) this.#known.set(name, 'pending')
    this.#schedule.add(name, this.#clock.monotonic())
    this.#pump()
  }

  withdraw(name: string): void {
    this.#giveUp(name, notProvided(name))
    this.#schedule.remove(name)
    if (this.#running) this.#routing.withdraw?.(agentKey(name)).catch(() => {})
  }

  async provided(name: string): Promise<void> {
    if (this.#ending.signal.aborted) throw stoppedError()
    let state = this.#known.get(name)
    if (state === undefined) throw notProvided(name)
    if (state === 'pending') this.#known.set(name, (state = Promise.withResolvers()))
    if (state !== 'announced') await state.promise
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
    const state = this.#known.get(name)
    if (state !== undefined) this.#known.set(name, 'announced')
    if (typeof state === 'object') state.resolve()
  }

  #giveUp(name: string, error: MeshError): void {
    const state = this.#known.get(name)
    this.#known.delete(name)
    if (typeof state === 'object') state.reject(error)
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

function notProvided(agent: string): MeshError {
  return new MeshError('ERR_NO_RESPONDERS', `Agent '${agent}' is not provided by this node.`, { details: { agent } })
}
