/** Explains the router's choice among the instances of an agent. */

import { LAN_MS, type Locality, TIER_NAMES } from '../../base/core/locality.ts'
import type { Member, TargetGroup } from './target-group.ts'

export interface CandidateExplanation {
  peer: string
  instance: string
  /** 'same node', 'same zone', 'same region', 'elsewhere'. */
  tier: string
  /** The measured round-trip time in ms, if any. */
  rtt: number | undefined
  /**
   * The distance that routing compares, in ms: the round trip, but at least 5, unless `region` and `zone` decide.
   * Undefined until it is measured.
   */
  distance: number | undefined
  load: number
  inFlight: number
  circuit: 'closed' | 'open' | 'half-open'
  /** Expected wait in ms plus the distance: lower is better. */
  score: number
  reason: string
}

export interface RoutingExplanation {
  chosen: { peer: string; instance: string } | undefined
  /** The consensus group of the chosen instance, if it is coordinated. */
  coordinated: string | undefined
  /** Nearest first. */
  candidates: CandidateExplanation[]
}

/** Gives a reason for each candidate. `keyed` means that the key decided, not the cost. */
export function explainChoice(
  group: TargetGroup,
  chosen: Member | undefined,
  now: number,
  keyed: boolean
): RoutingExplanation {
  const candidates = [...group.members()].map((member): CandidateExplanation => {
    const { locality, circuit } = member.target
    return {
      peer: locality.peer,
      instance: member.instance,
      tier: TIER_NAMES[locality.tier],
      rtt: locality.rtt,
      distance: locality.distance,
      load: locality.load,
      inFlight: member.inFlight,
      circuit: circuit?.state ?? 'closed',
      score: group.cost(member),
      reason: reason(group, member, chosen, now, keyed)
    }
  })
  return {
    chosen: chosen === undefined ? undefined : { peer: chosen.target.locality.peer, instance: chosen.instance },
    coordinated: chosen?.coordinated,
    candidates
  }
}

function reason(group: TargetGroup, member: Member, chosen: Member | undefined, now: number, keyed: boolean): string {
  const { locality, circuit } = member.target
  const place = placeOf(locality)
  if (circuit !== undefined && !circuit.admits(now)) {
    const wait = Math.max(0, Math.ceil(circuit.retryAt - now))
    return circuit.state === 'open' ? `circuit open for another ${wait} ms` : 'circuit half open, probes in flight'
  }
  if (keyed) return member === chosen ? 'owns the key' : 'another member owns the key'
  if (member === chosen)
    return group.busy(member) ? `${place}, lowest cost among busy instances` : `${place}, nearest free instance`
  if (chosen === undefined) return 'does not match the target'
  const bandOf = (one: Member): number => group.bands.findIndex((band) => band.includes(one))
  if (bandOf(member) > bandOf(chosen))
    return isMeasured(locality) && locality.region === undefined
      ? `${place}, farther than the chosen one`
      : `farther away than the chosen one (${placeOf(chosen.target.locality)})`
  if (group.busy(member)) return `${place}, busy`
  if (bandOf(member) < bandOf(chosen) && chosen.target.locality.distance !== undefined)
    return `${place}, does not match the target`
  return member.inFlight > chosen.inFlight || locality.load > chosen.target.locality.load
    ? `${place}, costs more`
    : `${place}, not sampled this time`
}

function isMeasured(locality: Locality): locality is Locality & { distance: number } {
  return locality.tier === 3 && locality.distance !== undefined
}

function placeOf(locality: Locality): string {
  if (!isMeasured(locality)) return TIER_NAMES[locality.tier]
  const { distance } = locality
  return distance <= LAN_MS ? 'same network' : `${Math.round(distance)} ms away`
}
