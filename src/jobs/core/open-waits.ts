/** The leader's rules for the waits that a job has left open when its run ended. */

import { MAX_AWAITED, NEVER } from '../../../protocols/replicated-jobs/constants.ts'
import type { AwaitedEvents, OpenWaits, Parking } from '../../../protocols/replicated-jobs/messages.ts'

export const ANY_NOTIFICATION: OpenWaits = { notifications: [], sleeps: [], until: NEVER, seen: 0 }

/** `seen` is the number of notifications that the run knew of. */
export function openWaits({ notifications, sleeps, until }: AwaitedEvents, seen: number): OpenWaits {
  return { notifications, sleeps, until, ...(notifications.length > 0 && { seen }) }
}

/** Whether one of the waits may be over. `notified` is the number of the job's notifications. */
export function hasNews({ until, seen }: OpenWaits, notified: number, now: number): boolean {
  return now >= until || notified > (seen ?? notified)
}

/** A handler may fail before it takes a timeout. That deadline must not cut all its later retry delays short. */
export function afterFailure(waits: OpenWaits, earlier: OpenWaits | undefined, startedAt: number): OpenWaits {
  return waits.until === earlier?.until && waits.until <= startedAt ? { ...waits, until: NEVER } : waits
}

/** Parks a job until its retry at the latest. The names are left out, because the setback `waits` has them. */
export function untilRetry(waits: OpenWaits, retryAt: number): Omit<Parking, 'expires'> {
  return { ...waits, notifications: [], sleeps: [], until: Math.min(waits.until, retryAt) }
}

/** Keeps `count` names of each list, and only as many as fit into `bytes`. */
export function firstNames<T extends AwaitedEvents>(awaited: T, count = MAX_AWAITED, bytes = Infinity): T {
  const cut = (names: readonly string[]): readonly string[] => {
    let left = bytes
    const end = names.findIndex((name, i) => i >= count || (left -= Buffer.byteLength(name)) < 0)
    return end < 0 ? names : names.slice(0, end)
  }
  return hasManyNames(awaited)
    ? { ...awaited, notifications: cut(awaited.notifications), sleeps: cut(awaited.sleeps) }
    : awaited
}

/** Whether a list has more names than one wait can have. */
export function hasManyNames(awaited: AwaitedEvents | undefined): boolean {
  return awaited !== undefined && Math.max(awaited.notifications.length, awaited.sleeps.length) > MAX_AWAITED
}

/** The approximate size of the lists. */
export function nameBytes(awaited: Pick<AwaitedEvents, 'notifications' | 'sleeps'> | undefined): number {
  return awaited === undefined ? 0 : awaited.notifications.join().length + awaited.sleeps.join().length
}
