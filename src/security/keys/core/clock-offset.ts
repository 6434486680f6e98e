/** Estimates a peer's clock offset from one round trip, as NTP does (RFC 5905 §8). */

/** Wall-clock times in ms. `roundTrip` is measured on the monotonic clock. */
export interface ClockReading {
  readonly asked: number
  readonly theirs: number
  readonly answered: number
  readonly roundTrip: number
}

/** Returns how far the peer's clock is ahead (negative if behind), less the uncertainty of half a round trip. */
export function clockOffset({ asked, theirs, answered, roundTrip }: ClockReading): number {
  const offset = theirs - (asked + answered) / 2
  const certain = Math.max(0, Math.abs(offset) - roundTrip / 2)
  return certain === 0 ? 0 : Math.sign(offset) * certain
}
