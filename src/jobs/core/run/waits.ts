/** A run's open waits and its copy of the job's inbox. It tells which event comes next, and what the job waits for. */

import { NEVER } from '../../../../protocols/replicated-jobs/constants.ts'
import type { AwaitedEvents, InboxReply, StoredNotification } from '../../../../protocols/replicated-jobs/messages.ts'
import type { Call } from './calls.ts'

/** A longer read has been repeated, so its duration says nothing about the age of its reply. */
const MAX_REPLY_AGE_MS = 2_000

/** A call that awaits something which would also wake its job at the voters. */
export interface Waiter {
  readonly call: Call
  /** By the leader's clock, or `NEVER`. */
  readonly dueAt: number
  readonly mayPark: boolean
  /** The round in which the handler last began to await it. */
  round: number
  /** It was wanted when an error occurred, so a retry will want it again. */
  outlivesError: boolean
}

/** A deadline, or a notification, that can end a wait. */
export interface WaitEvent {
  readonly waiter: Waiter
  readonly at: number
  readonly notification: StoredNotification | undefined
}

/** What wakes a job. `seen` is the number of notifications that do not. */
export interface Wakers {
  readonly awaited: AwaitedEvents
  readonly seen: number
}

export class Waits {
  /** A wait may be about to end. */
  isBusy = false
  round = 0
  readonly unread: Set<StoredNotification> = new Set()
  /** The notifications up to `readUpTo` are known here, and the job has at least `count`. */
  readUpTo = 0
  count = 0
  /** The leader's time at the last read, and its lead over the monotonic clock. */
  readAt = 0
  offset = 0
  /** How much larger that lead may be, because the reply spent time in transit. */
  uncertaintyMs = 0
  /** In call order. */
  readonly #waiters = new Map<Call, Waiter>()

  get isOpen(): boolean {
    return this.#waiters.size > 0
  }

  get(call: Call): Waiter | undefined {
    return this.#waiters.get(call)
  }

  /** Neither the timeout nor the estimate of an outer step is stored, so a call within one always `stays`. */
  add(call: Call, dueAt: number, stays: boolean): void {
    const mayPark = !stays && call.spec.expiry === undefined && !call.isWithinEstimate
    this.#waiters.set(call, { call, dueAt, mayPark, round: this.round, outlivesError: false })
  }

  delete(call: Call): void {
    this.#waiters.delete(call)
  }

  /** The times are in monotonic ms. */
  read({ time, count, unread, through }: InboxReply, askedAt: number, now: number): void {
    for (const notification of unread) this.unread.add(notification)
    this.uncertaintyMs = Math.min(now - askedAt + 1, MAX_REPLY_AGE_MS)
    this.offset = time - now
    this.readAt = time
    this.readUpTo = Math.max(this.readUpTo, through)
    this.count = Math.max(this.count, count)
  }

  /** A step runs even if it has lost a race, so its delays are always wanted. */
  wanted(): Waiter[] {
    return [...this.#waiters.values()].filter(({ call }) => call.kind !== 'wait' || call.spec.interest!.isWanted)
  }

  /** Undefined if the handler wants none of its waits. */
  get awaited(): AwaitedEvents | undefined {
    return this.isOpen ? awaitedBy(this.wanted()) : undefined
  }

  /** What may end the delay of a retry. If the job was `wokenAt` a time within that delay, earlier events do not. */
  retryWakers(wokenAt: number | undefined): Wakers | undefined {
    const isOpen = ({ call: { kind, spec }, outlivesError, dueAt }: Waiter): boolean =>
      kind === 'wait' &&
      (outlivesError || spec.interest!.isWanted || spec.interest!.outlivesError) &&
      dueAt > (wokenAt ?? -1)
    const awaited = awaitedBy([...this.#waiters.values()].filter(isOpen))
    if (awaited === undefined) return undefined
    if (wokenAt !== undefined) return { awaited, seen: this.count }
    const unread = this.unread.values().find(({ name }) => awaited.notifications.includes(name))
    return { awaited, seen: unread === undefined ? this.readUpTo : unread.number - 1 }
  }

  /**
   * The first event of these waits by the leader's clock, so a race has the same winner however late its job resumes.
   * Of several waits for one notification, the most recently awaited gets it. The others may have lost a race.
   */
  nextEvent(waiters: readonly Waiter[]): WaitEvent | undefined {
    if (waiters.length === 0) return undefined
    const oldest = new Map<string, StoredNotification>()
    for (const notification of this.unread)
      if (!oldest.has(notification.name)) oldest.set(notification.name, notification)
    const events = waiters.map((waiter): WaitEvent => {
      const inTime = namesOf(waiter)
        .flatMap((name) => oldest.get(name) ?? [])
        .filter(({ time }) => time <= waiter.dueAt)
      const notification = inTime.sort((a, b) => a.number - b.number)[0]
      return { waiter, at: notification?.time ?? waiter.dueAt, notification }
    })
    return events.reduce((first, event) => (precedes(event, first) ? event : first))
  }
}

export function namesOf({ call }: Waiter): readonly string[] {
  return call.wait?.names ?? []
}

function precedes(a: WaitEvent, b: WaitEvent): boolean {
  if (a.notification === undefined || b.notification === undefined)
    return a.at < b.at || (a.at === b.at && a.notification !== undefined)
  if (a.notification !== b.notification) return a.notification.number < b.notification.number
  return a.waiter.round > b.waiter.round
}

function awaitedBy(waiters: readonly Waiter[]): AwaitedEvents | undefined {
  if (waiters.length === 0) return undefined
  return {
    notifications: [...new Set(waiters.flatMap(namesOf))],
    sleeps: [...new Set(waiters.flatMap((waiter) => (namesOf(waiter).length === 0 ? waiter.call.spec.name : [])))],
    until: waiters.reduce((earliest, { dueAt }) => Math.min(earliest, dueAt), NEVER),
    ...(waiters.some(({ call }) => call.awaits === 'quota') && { quota: true })
  }
}
