/**
 * Computes how long a member stays suspect. Independent confirmations shorten the timeout, so real failures are
 * detected fast while one node with a bad link cannot quickly declare another dead (Lifeguard, section IV-B; memberlist
 * `suspicion.go`).
 *
 * @param confirmations The number of accusers after the first.
 * @param expected The confirmations at which the timeout reaches `min`; 0 if no other member could confirm.
 */
export function suspicionTimeout(confirmations: number, expected: number, min: number, max: number): number {
  if (expected < 1) return min
  const fraction = Math.log(confirmations + 1) / Math.log(expected + 1)
  return Math.max(min, max - fraction * (max - min))
}
