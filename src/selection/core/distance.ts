import type { Tier } from '../../base/core/locality.ts'

/** The network distance to a peer: the same data centre, the same region, or farther. */
export type Distance = 'near' | 'region' | 'far'

/** Round-trip times from which a peer counts as outside the data centre, and outside the region. */
const REGION_RTT_MS = 2
const FAR_RTT_MS = 30

const BY_TIER = ['near', 'near', 'region', 'far'] as const
const ORDER: readonly Distance[] = ['near', 'region', 'far']

/**
 * Returns the greater of the distances implied by the peer's location labels and by its round-trip time. For a peer
 * without a region, only the round trip counts.
 *
 * A round trip that is not settled never means `far`. While two nodes start, it can take 200 ms on loopback, and
 * compressing small messages for a nearby peer doubles their CPU time.
 */
export function distanceOf(tier: Tier, labelled: boolean, rtt: number | undefined, isSettled = true): Distance {
  const byLabel = labelled ? BY_TIER[tier] : 'near'
  const seen = rtt === undefined || rtt < REGION_RTT_MS ? 'near' : rtt < FAR_RTT_MS || !isSettled ? 'region' : 'far'
  return ORDER.indexOf(byLabel) > ORDER.indexOf(seen) ? byLabel : seen
}
