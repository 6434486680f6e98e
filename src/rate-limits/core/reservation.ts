/** Finds and compares the groups of failed participants whose shares a rate limit keeps unused. */

import type { Reservation } from '../../../protocols/rate-limits/messages.ts'
import { ROUNDING } from './bucket-table.ts'

/** A node notices within this time that a peer has failed, or that it has lost the mesh and must stop granting. */
export const NOTICE_MS = 60_000

/** The time for which a participant was alive, in sequence numbers. A live one has no `departure`. */
interface Presence {
  readonly arrival: number
  readonly departure?: number
}

/** Replays arrivals and departures to find the latest of the heaviest groups that were present at once. */
export function peakOf<T extends Presence>(all: readonly T[], weightOf: (one: T) => number): T[] {
  const steps = all
    .flatMap((one) => [
      { at: one.arrival, weight: weightOf(one) },
      { at: one.departure ?? Number.MAX_SAFE_INTEGER, weight: -weightOf(one) }
    ])
    .sort((a, b) => a.at - b.at)
  let peak = { at: 0, weight: 0 }
  let sum = 0
  for (const { at, weight } of steps) {
    sum += weight
    if (weight > 0 && sum > peak.weight - ROUNDING) peak = { at, weight: sum }
  }
  return all.filter(({ arrival, departure = Number.POSITIVE_INFINITY }) => arrival <= peak.at && peak.at < departure)
}

export function shareOf(group: readonly { readonly share: number }[]): number {
  return group.reduce((sum, { share }) => sum + share, 0)
}

/**
 * The reservation with the larger share, or else the one that lasts longer. Nodes see one failure at slightly different
 * times, which is not worth another announcement, so `kept` wins then.
 */
export function largerOf(kept: Reservation, other: Reservation): Reservation {
  const more = shareOf(other) - shareOf(kept)
  if (Math.abs(more) > ROUNDING) return more > 0 ? other : kept
  return endOf(other) > endOf(kept) + NOTICE_MS ? other : kept
}

function endOf(reservation: Reservation): number {
  return Math.max(0, ...reservation.map(({ until }) => until))
}
