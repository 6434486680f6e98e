/** Explains the router's choice among the instances of an agent. */

import { TIER_NAMES } from '../../base/core/locality.ts'
import type { Member, TargetGroup } from './target-group.ts'

export interface CandidateExplanation {
  peer: string
  instance: string
  /** 'same node', 'same zone', 'same region', 'elsewhere'. */
  tier: string
  /** The measured round-trip time in ms, if any. */
  rtt: number | undefined
  load: number
  inFlight: number
  circuit: 'closed' | 'open' | 'half-open'
  /** Expected wait in ms with the tier's penalty: lower is better. */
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
  penalties: readonly number[],
  keyed: boolean
): RoutingExplanation {
  const candidates = [...group.members()].map((member): CandidateExplanation => {
    const { locality, circuit } = member.target
    return {
      peer: locality.peer,
      instance: member.instance,
      tier: TIER_NAMES[locality.tier],
      rtt: locality.rtt,
      load: locality.load,
      inFlight: member.inFlight,
      circuit: circuit?.state ?? 'closed',
      score: group.cost(member) + penalties[locality.tier]!,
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
  const tier = TIER_NAMES[locality.tier]
  if (circuit !== undefined && !circuit.admits(now)) {
    const wait = Math.max(0, Math.ceil(circuit.retryAt - now))
    return circuit.state === 'open' ? `circuit open for another ${wait} ms` : 'circuit half open, probes in flight'
  }
  if (keyed) return member === chosen ? 'owns the key' : 'another member owns the key'
  if (member === chosen)
    return group.busy(member) ? `${tier}, lowest cost among busy instances` : `${tier}, nearest free instance`
  if (chosen === undefined) return 'does not match the target'
  const nearer = chosen.target.locality.tier
  if (locality.tier > nearer) return `farther away than the chosen one (${TIER_NAMES[nearer]})`
  if (group.busy(member)) return `${tier}, busy`
  if (locality.tier < nearer) return `${tier}, does not match the target`
  return group.cost(member) > group.cost(chosen) ? `${tier}, costs more` : `${tier}, not sampled this time`
}
