import type { Tier } from '../../base/core/locality.ts'

/** As the specification's matrix has it: one data centre, one region, anywhere. */
export type Distance = 'near' | 'region' | 'far'

/** ms of a round trip from which a peer is no longer in the same building, or no longer in the same region. Guesses, of the order of what cloud providers publish. */
const REGION = 2
const FAR = 30

const BY_TIER = ['near', 'near', 'region', 'far'] as const
const ORDER: readonly Distance[] = ['near', 'region', 'far']

/**
 * How far away a peer is, by what it says of itself and by what was measured, whichever is farther: labels know of data
 * centres, a round trip of detours. A peer that named no region is as far as its round trip.
 */
export function distanceOf(tier: Tier, labelled: boolean, rtt: number | undefined): Distance {
  const said = labelled ? BY_TIER[tier] : 'near'
  const seen = rtt === undefined || rtt < REGION ? 'near' : rtt < FAR ? 'region' : 'far'
  return ORDER.indexOf(said) > ORDER.indexOf(seen) ? said : seen
}
