/** Decides which of a run's open waits ends next, and with which notification. */

import { readDataCopy } from '../../../protocols/envelope/header/read-data.ts'
import { NEVER } from '../../../protocols/replicated-jobs/constants.ts'
import type { AwaitedEvents, InboxReply, StoredNotification } from '../../../protocols/replicated-jobs/messages.ts'
import { type Clock, MAX_TIMER_MS, type Timer } from '../../base/ports.ts'
import type { CallInterest } from '../../messaging/call-interest.ts'
import type { NotificationCheck } from '../../messaging/step.ts'

/** A longer read has been repeated, so its duration says nothing about the age of its reply. */
const MAX_REPLY_AGE_MS = 2_000
/** Later waits would end late by the duration of a slow read, such as one during an election, so it is repeated once. */
const MAX_CLOCK_UNCERTAINTY_MS = 250

export interface Waiter {
  readonly name: string
  /** The names of its notifications. A sleep has none. */
  readonly names: readonly string[]
  /** By the leader's clock, or `NEVER`. */
  readonly dueAt: number
  readonly interest: CallInterest
  readonly check?: NotificationCheck | undefined
  /** Undefined for the delay of a step's own retry and for a quota, which end by themselves. */
  readonly end?: WaitEnd
  /** It is a step that waits for its estimate. */
  readonly isQuota?: boolean
}

export interface WaitEnd {
  /** Resolves once the caller has had all earlier outcomes, and the run has its slot. */
  awaitTurn(): Promise<void>
  /** The job is moving, and the caller gets the outcome only on the next worker. */
  isFrozen(): boolean
  /** Stores the outcome. `checked` replaces the notification's data. */
  take(notification: StoredNotification | undefined, checked: Checked): void
  fail(error: unknown): void
}

type Checked = Awaited<ReturnType<NotificationCheck>>

export interface JobWaitsHost {
  readonly clock: Clock
  /** Calls back once the handler has made its next calls. */
  endOfIteration(callback: () => void): void
  readInbox(after: number): Promise<InboxReply>
  /** False while the attempt is ending, or while a child may turn out to have ended by this time. */
  mayEndWait(at: number): boolean
  /** No wait can end now. */
  onWaitsIdle(): void
  handlerActed(): void
}

/** A deadline, or a notification, that can end a wait. */
interface WaitEvent {
  readonly waiter: Waiter
  readonly at: number
  readonly notification: StoredNotification | undefined
}

/**
 * Waits end one at a time, in the order of their events by the leader's clock. A race therefore has the same winner
 * however late its job resumes.
 *
 * Invariant: a deadline ends a wait only once every earlier notification is known.
 */
export class JobWaits {
  readonly #host: JobWaitsHost
  /** In call order, each with the review in which the handler last began to await it. */
  readonly #waiters = new Map<Waiter, number>()
  readonly #unread = new Set<StoredNotification>()
  readonly #checked = new WeakMap<StoredNotification, Checked>()
  /** The children that had ended before this attempt, and that let earlier events go first. */
  readonly #children = new Map<() => void, number>()
  /** The notifications up to `#readUpTo` are known here, and the job has at least `#count`. */
  #readUpTo = 0
  #count = 0
  /** The leader's time at the last read, and its lead over the monotonic clock. */
  #readAt = 0
  #offset = 0
  /** How far `now` may be behind the leader's clock, because the reply with the leader's time spent time in transit. */
  #clockUncertaintyMs = 0
  #reviews = 0
  #state: 'idle' | 'busy' | 'stopped' = 'idle'
  #timer: Timer | undefined

  constructor(host: JobWaitsHost) {
    this.#host = host
  }

  /** A lower bound on the leader's time, in ms since 1970. */
  get now(): number {
    return this.#host.clock.monotonic() + this.#offset
  }

  /** An upper bound on the leader's time. A wait counts from this time, so that it never ends early. */
  get latest(): number {
    return this.now + this.#clockUncertaintyMs
  }

  get isOpen(): boolean {
    return this.#waiters.size > 0
  }

  /** Whether a wait may be about to end. */
  get isBusy(): boolean {
    return this.#state === 'busy'
  }

  /** The number of notifications that this run knows of. */
  get seen(): number {
    return this.#readUpTo
  }

  /** Undefined if the handler wants none of its waits. */
  get awaited(): AwaitedEvents | undefined {
    return this.#awaitedBy(this.#wanted())
  }

  /** An error may end the races of the waits that are wanted now. */
  beforeError(): void {
    for (const { interest } of this.#wanted()) interest.outlivesError = true
  }

  /** What may end the delay of a retry. Events that have happened count unless they `haveWoken` the job already. */
  wakers(haveWoken: boolean): { awaited: AwaitedEvents; seen: number } | undefined {
    const open = [...this.#waiters.keys()].filter(
      ({ end, interest, dueAt }) =>
        end && (interest.isWanted || interest.outlivesError) && !(haveWoken && dueAt <= this.now)
    )
    const awaited = this.#awaitedBy(open)
    const unread = this.#unread.values().find(({ name }) => awaited?.notifications.includes(name))
    return awaited && { awaited, seen: haveWoken ? this.#count : unread ? unread.number - 1 : this.#readUpTo }
  }

  #awaitedBy(wanted: readonly Waiter[]): AwaitedEvents | undefined {
    if (wanted.length === 0) return undefined
    const first = (names: string[]): string[] => [...new Set(names)]
    return {
      notifications: first(wanted.flatMap(({ names }) => names)),
      sleeps: first(wanted.flatMap(({ name, names }) => (names.length === 0 ? name : []))),
      until: wanted.reduce((earliest, { dueAt }) => Math.min(earliest, dueAt), NEVER),
      ...(wanted.some(({ isQuota }) => isQuota) && { quota: true })
    }
  }

  #wanted(): Waiter[] {
    return [...this.#waiters.keys()].filter(({ interest }) => interest.isWanted)
  }

  /** `askedAt` is in monotonic ms. */
  read({ time, count, unread, through }: InboxReply, askedAt: number): void {
    this.#clockUncertaintyMs = Math.min(this.#host.clock.monotonic() - askedAt + 1, MAX_REPLY_AGE_MS)
    for (const notification of unread) this.#unread.add(notification)
    this.#offset = time - this.#host.clock.monotonic()
    this.#readAt = time
    this.#readUpTo = through
    this.notified(count)
  }

  /** The job has this many notifications. */
  notified(count: number): void {
    if (count <= this.#count) return
    this.#count = count
    this.review()
  }

  add(waiter: Waiter): void {
    waiter.interest.onChange = () => {
      if (this.#waiters.has(waiter)) this.#waiters.set(waiter, this.#reviews)
      this.#host.handlerActed()
      this.review()
    }
    this.#waiters.set(waiter, this.#reviews)
    waiter.interest.onOpen?.()
    this.review()
  }

  delete(waiter: Waiter): void {
    this.#waiters.delete(waiter)
  }

  /** Resolves once no wait can end with an event before this time. */
  before(time: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#children.set(resolve, time)
    this.review()
    return promise
  }

  /** Whether the run may end to wait at the voters. It stays if a deadline is within `ms`. */
  mayPark(ms: number, isForced: boolean): boolean {
    const wanted = this.#wanted()
    if (this.#state !== 'idle' || wanted.some(({ dueAt }) => dueAt < this.now + ms)) return false
    return wanted.some(({ interest }) => isForced || interest.isBlocking)
  }

  resume(inbox: InboxReply, askedAt: number): void {
    this.read({ ...inbox, through: Math.max(inbox.through, this.#readUpTo) }, askedAt)
    this.#state = 'idle'
    this.review()
  }

  /** Acts at the end of the event loop iteration, when the handler has begun to await its waits. */
  review(): void {
    if (this.#state !== 'idle' || this.#waiters.size + this.#children.size === 0) return
    this.#state = 'busy'
    this.#timer?.cancel()
    this.#host.endOfIteration(() => void this.#endWaits())
  }

  stop(): void {
    this.#state = 'stopped'
    this.#timer?.cancel()
  }

  async #endWaits(): Promise<void> {
    let turnOf: Waiter | undefined
    for (this.#reviews++; this.#state === 'busy'; ) {
      const wanted = this.#wanted().filter(({ end }) => end !== undefined)
      const listeners = wanted.filter(({ names }) => names.length > 0)
      const event = this.#nextEvent(wanted.filter(({ end }) => !end!.isFrozen()))
      const frozen = this.#nextEvent(wanted.filter(({ end }) => end!.isFrozen()))
      const isDue = event !== undefined && this.#dueAt(event) < Number.POSITIVE_INFINITY
      const isInDoubt = isDue && event.notification === undefined && event.at > this.#readAt
      if (listeners.length > 0 && (this.#readUpTo < this.#count || isInDoubt)) {
        turnOf = undefined
        await this.#readInbox(listeners)
        continue
      }
      if (event?.notification && event.waiter.check && !this.#checked.has(event.notification)) {
        turnOf = undefined
        await this.#check(event.notification, event.waiter.check)
        continue
      }
      const dueAt = Math.min(this.#dueAt(event), this.#dueAt(frozen))
      for (const [resolve, time] of this.#children) if (time <= dueAt && this.#children.delete(resolve)) resolve()
      if (!isDue || !this.#host.mayEndWait(event.at)) return this.#becomeIdle(isDue ? undefined : event?.at)
      if (turnOf !== event.waiter) await (turnOf = event.waiter).end!.awaitTurn()
      else {
        turnOf = undefined
        this.#end(event)
        await new Promise<void>((resolve) => this.#host.endOfIteration(resolve))
        this.#reviews++
      }
    }
  }

  /** Infinity unless the event has happened. */
  #dueAt(event: WaitEvent | undefined): number {
    return event && (event.notification !== undefined || event.at <= this.now) ? event.at : Number.POSITIVE_INFINITY
  }

  async #readInbox(listeners: readonly Waiter[]): Promise<void> {
    const read = async (askedAt = this.#host.clock.monotonic()): Promise<void> =>
      this.read(await this.#host.readInbox(this.#readUpTo), askedAt)
    try {
      await read()
      if (this.#clockUncertaintyMs > MAX_CLOCK_UNCERTAINTY_MS) await read()
    } catch (error) {
      for (const waiter of listeners) if (this.#waiters.delete(waiter)) waiter.end!.fail(error)
    }
  }

  /** This run ignores a rejected notification. It stays in the job's inbox, because a later deployment may accept it. */
  async #check(notification: StoredNotification, check: NotificationCheck): Promise<void> {
    const { name, code, data } = notification
    try {
      const checked = await check(name, readDataCopy(data, 0, code))
      if (checked === undefined) this.#unread.delete(notification)
      else this.#checked.set(notification, checked)
    } catch {
      // `take` reports data that cannot be decoded.
      this.#checked.set(notification, undefined)
    }
  }

  /** Of several waits for one notification, the most recently awaited gets it. The others may have lost a race. */
  #nextEvent(waiters: readonly Waiter[]): WaitEvent | undefined {
    const oldest = new Map<string, StoredNotification>()
    for (const notification of this.#unread)
      if (!oldest.has(notification.name)) oldest.set(notification.name, notification)
    const events = waiters.map((waiter): WaitEvent => {
      const inTime = waiter.names.flatMap((name) => oldest.get(name) ?? []).filter(({ time }) => time <= waiter.dueAt)
      const notification = inTime.sort((a, b) => a.number - b.number)[0]
      return { waiter, at: notification?.time ?? waiter.dueAt, notification }
    })
    const precedes = (a: WaitEvent, b: WaitEvent): boolean => {
      if (a.notification === undefined || b.notification === undefined)
        return a.at < b.at || (a.at === b.at && a.notification !== undefined)
      if (a.notification !== b.notification) return a.notification.number < b.notification.number
      return this.#waiters.get(a.waiter)! > this.#waiters.get(b.waiter)!
    }
    return events.length === 0 ? undefined : events.reduce((first, event) => (precedes(event, first) ? event : first))
  }

  #end({ waiter, notification }: WaitEvent): void {
    if (!waiter.interest.claim()) return
    this.#waiters.delete(waiter)
    this.#unread.delete(notification!)
    waiter.end!.take(notification, notification && this.#checked.get(notification))
  }

  #becomeIdle(until = NEVER): void {
    this.#state = 'idle'
    if (until < NEVER)
      this.#timer = this.#host.clock.after(Math.min(Math.ceil(until - this.now), MAX_TIMER_MS), () => this.review())
    this.#host.onWaitsIdle()
  }
}
