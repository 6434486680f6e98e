/** Publishes this node's host record and agent names in the DHT, following the announcement schedule. */

import { BACKLOG_KEY, PROVIDER_LIFETIME } from '../../protocols/directory/constants.ts'
import { signHostRecord } from '../../protocols/directory/host-record.ts'
import { agentKey, hostKey } from '../../protocols/directory/keys.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Timer } from '../base/ports.ts'
import { stoppedError } from '../base/stopped-error.ts'
import { AnnouncementSchedule, type ScheduleOptions } from './core/schedule.ts'
import { Turnover } from './core/turnover.ts'
import type { DirectoryInit } from './types.ts'

/** How often the node checks whether its records are due. The check sends nothing. */
const CHECK_MS = 2_000
/** At 20 announcements a second, 10,000 agents take about 8 minutes. */
const SCHEDULE: ScheduleOptions = { retryAfter: 5_000, gap: 50, concurrency: 4 }

/**
 * Announces in rounds. A round stores the host record and then every name. The next round begins when the records are
 * half expired, when this node has been away or has moved, or when the nodes that hold the records may have changed.
 */
export class DirectoryAnnouncer {
  /** Whether the membership entry says that a name is not in the DHT. */
  hasBacklog = false
  isRunning = false
  readonly #c: DirectoryInit
  readonly #schedule: AnnouncementSchedule
  #turnover = new Turnover(0, 0)
  readonly #known = new Set<string>()
  /** The provided names that are not in the DHT. A name has a promise only while its announcement is awaited. */
  readonly #backlog = new Map<string, PromiseWithResolvers<void> | undefined>()
  readonly #ending = new AbortController()
  /** The situation when the round began. `at` is wall-clock ms, because the monotonic clock stands still during a sleep. */
  #began = { at: 0, situation: '' }
  /** The round's attempt to store the host record, unless that has failed. */
  #stored: Promise<void> | undefined
  /** The expiry of the latest host record. The later one wins, so it rises even if the clock is set back. */
  #expires = 0
  #timer: Timer | undefined
  #checkTimer: Timer | undefined

  constructor(components: DirectoryInit) {
    this.#c = components
    this.#schedule = new AnnouncementSchedule({ ...SCHEDULE, ...components.schedule })
    components.membership.subscribe((event) => {
      if (this.#checkTimer !== undefined) this.#turnover.note(event)
    })
  }

  start(): void {
    if (this.isStopped) return
    this.isRunning = true
    this.#pump()
  }

  pause(): void {
    this.isRunning = false
    this.#timer?.cancel()
    this.#checkTimer?.cancel()
    this.#checkTimer = undefined
    for (const name of this.#known) {
      this.#backlog.get(name)?.resolve()
      this.#backlog.set(name, undefined)
      this.#dropLocalRecord(name)
    }
    this.#reportBacklog()
  }

  stop(): void {
    this.#ending.abort()
    for (const name of this.#known) this.#giveUp(name, stoppedError())
    this.pause()
  }

  get isStopped(): boolean {
    return this.#ending.signal.aborted
  }

  provide(name: string): void {
    agentKey(name)
    if (this.#known.has(name)) return
    this.#known.add(name)
    this.#backlog.set(name, undefined)
    this.#reportBacklog()
    this.#schedule.add(name, this.#c.clock.monotonic())
    this.#pump()
  }

  provides(name: string): boolean {
    return this.#known.has(name)
  }

  withdraw(name: string): void {
    this.#giveUp(name, notProvided(name))
    this.#reportBacklog()
    this.#schedule.remove(name)
    this.#dropLocalRecord(name)
  }

  /** libp2p would otherwise announce the name by itself once the record has expired. */
  #dropLocalRecord(name: string): void {
    if (this.#began.at > 0) this.#c.routing.withdraw?.(agentKey(name)).catch(() => {})
  }

  async provided(name: string): Promise<void> {
    if (this.isStopped) throw stoppedError()
    if (!this.#known.has(name)) throw notProvided(name)
    if (this.#backlog.has(name)) this.#backlog.set(name, this.#backlog.get(name) ?? Promise.withResolvers())
    await this.#backlog.get(name)?.promise
  }

  async flushed(): Promise<void> {
    await Promise.allSettled(Array.from(this.#backlog.keys(), (name) => this.provided(name)))
    if (this.isStopped) throw stoppedError()
  }

  #reportBacklog(): void {
    if (this.hasBacklog === this.#backlog.size > 0 || this.isStopped) return
    this.hasBacklog = !this.hasBacklog
    if (this.hasBacklog) this.#c.membership.set(BACKLOG_KEY, true)
    else this.#c.membership.delete(BACKLOG_KEY)
  }

  #pump(): void {
    if (!this.isRunning || this.#known.size === 0) return
    if (this.#checkTimer === undefined) {
      this.#beginRound()
      this.#scheduleCheck()
    }
    const now = this.#c.clock.monotonic()
    const name = this.#schedule.take(now)
    if (name !== undefined) void this.#announce(name)
    this.#timer?.cancel()
    const due = this.#schedule.nextDue()
    // Starts one announcement per call. The next is due after the gap, or when this one ends.
    if (due !== undefined) this.#timer = this.#c.clock.after(Math.max(0, due - now), () => this.#pump())
  }

  async #announce(name: string): Promise<void> {
    let succeeded = true
    try {
      // A provider record is useless without the addresses.
      await (this.#stored ??= this.#storeRecord())
      await this.#c.routing.provide(agentKey(name), { signal: this.#ending.signal })
    } catch {
      // No peer is connected yet, or all refused. The schedule retries.
      succeeded = false
    }
    this.#schedule.done()
    if (succeeded) {
      this.#backlog.get(name)?.resolve()
      // A pause has put every name back into the backlog.
      if (this.isRunning) this.#backlog.delete(name)
      this.#reportBacklog()
    } else if (this.#known.has(name)) this.#schedule.retry(name, this.#c.clock.monotonic())
    this.#pump()
  }

  #giveUp(name: string, error: MeshError): void {
    this.#backlog.get(name)?.reject(error)
    this.#backlog.delete(name)
    this.#known.delete(name)
  }

  #situation(): string {
    const { joins, self } = this.#c.membership
    return `${joins} ${self.incarnation} ${self.addresses}`
  }

  #beginRound(): void {
    const { clock, membership } = this.#c
    // After a long sleep, the other nodes have dropped the records.
    if (clock.now() - this.#began.at >= PROVIDER_LIFETIME)
      for (const name of this.#known) this.#backlog.set(name, this.#backlog.get(name))
    this.#reportBacklog()
    this.#began = { at: clock.now(), situation: this.#situation() }
    this.#turnover = new Turnover([...membership.members()].length, clock.now())
    this.#stored = undefined
    for (const name of this.#known) this.#schedule.renew(name, clock.monotonic())
  }

  /** A node without names needs no timer. Its next name begins a round. */
  #scheduleCheck(): void {
    const { clock } = this.#c
    this.#checkTimer = clock.after(clock.align?.(CHECK_MS) ?? CHECK_MS, () => {
      this.#checkTimer = undefined
      if (this.#known.size === 0) return
      const isOld = Math.abs(clock.now() - this.#began.at) >= PROVIDER_LIFETIME / 2
      if (!isOld && !this.#turnover.isHigh && this.#situation() === this.#began.situation) this.#scheduleCheck()
      else this.#pump()
    })
  }

  async #storeRecord(): Promise<void> {
    const { host, routing, clock, membership } = this.#c
    try {
      this.#expires = Math.max(this.#expires + 1, Math.floor(clock.now() + PROVIDER_LIFETIME))
      const blob = await signHostRecord({ ...membership.self, expires: this.#expires }, (bytes) => host.sign(bytes))
      const taken = await routing.put(hostKey(host.peer), blob, { signal: this.#ending.signal })
      if (taken === 0) throw new MeshError('ERR_PEER_UNREACHABLE', "No DHT peer accepted this node's host record.")
    } catch (error) {
      this.#stored = undefined
      throw error
    }
  }
}

function notProvided(agent: string): MeshError {
  return new MeshError('ERR_NO_RESPONDERS', `Agent '${agent}' is not provided by this node.`, { details: { agent } })
}
