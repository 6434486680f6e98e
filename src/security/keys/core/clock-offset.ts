/** When an exchange was asked and answered, and what the peer's clock said meanwhile: ms, all but `roundTrip` wall-clock. */
export interface ClockReading {
  readonly asked: number
  readonly theirs: number
  readonly answered: number
  readonly roundTrip: number
}

/**
 * ms that the peer's clock is ahead of ours (behind: negative), at least; 0 where the time that the answer was under way could
 * explain it. As NTP has it, RFC 5905 §8, with half a round trip as the bound of the error.
 */
export function clockOffset({ asked, theirs, answered, roundTrip }: ClockReading): number {
  const offset = theirs - (asked + answered) / 2
  const certain = Math.max(0, Math.abs(offset) - roundTrip / 2)
  return certain === 0 ? 0 : Math.sign(offset) * certain
}
