/** Decides which peers are worth asking for a departed publisher's messages. */

/** The default of `security.clockSkew`. */
const CLOCK_SKEW_MS = 60_000

/**
 * Whether a member started at `began` can have overlapped with a publisher last seen at `aliveAt` (both wall-clock ms).
 * In a long-running mesh most members start later and need not be asked.
 */
export function mayHaveReceived(began: number, aliveAt: number): boolean {
  return began <= aliveAt + CLOCK_SKEW_MS
}
