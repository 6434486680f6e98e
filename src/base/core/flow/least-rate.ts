/** The least rate that counts as progress. It separates a slow link from a peer that trickles bytes. */

/** 4 kbit/s, which is the share of each of 64 transfers on a link of 256 kbit/s. */
const LEAST_BYTES_PER_MS = 0.5

/**
 * Advances `at`, the time until which a transfer has kept the least rate, for `bytes` that have just arrived. The result
 * never exceeds `now`, so a fast start buys no time for a later trickle.
 */
export function creditedUntil(at: number, bytes: number, now: number): number {
  return Math.min(now, at + bytes / LEAST_BYTES_PER_MS)
}
