/** Builds the result of `node.controlPlane()`. */

import type { Companion } from '../companion-types.ts'
import { statusOfMember } from '../group.ts'
import type { ConsensusStatus, ControlPlaneStatus } from '../types.ts'
import type { CompanionGroup } from './companion-group.ts'
import { conflict, diagnose, lagging, type Situation } from './diagnosis.ts'

const UNOPENED: Omit<ConsensusStatus, 'ended'> = {
  role: 'client',
  term: 0,
  leader: undefined,
  commit: 0,
  applied: 0,
  voters: [],
  learners: [],
  progress: []
}

export function statusOf(
  self: string,
  situation: Situation,
  companions: readonly Companion[],
  held: readonly CompanionGroup[]
): ControlPlaneStatus {
  const { id, voters, nodes } = situation
  const offers = nodes.filter((node) => node.id === id && node.expect !== undefined && !voters.includes(node.peer))
  const peers = offers.map(({ peer }) => peer).sort()
  const waiting = id === undefined ? 'candidate' : 'standby'
  return {
    id,
    role: voters.includes(self) ? 'voter' : peers.includes(self) ? waiting : 'client',
    voters,
    standbys: id === undefined ? [] : peers,
    problem: problemOf(situation, companions),
    groups: held
      .toSorted((a, b) => (a.name < b.name ? -1 : 1))
      .flatMap(({ name, replica, isComplete, failure: refusal }) => {
        if (replica === undefined) return refusal === undefined ? [] : { group: name, ...UNOPENED, ended: refusal }
        const { group, ended } = replica
        // Operators wait for `recovery` to clear before they stop or replace the next voter.
        const recovery = replica.recovery ?? (isComplete ? undefined : 'restored')
        const failure = ended && { code: ended.code, message: ended.message }
        return { group, ...statusOfMember(replica), ended: failure, ...(recovery && { recovery }) }
      })
  }
}

function problemOf(situation: Situation, companions: readonly Companion[]): ControlPlaneStatus['problem'] {
  const { id, voters, nodes } = situation
  const running = nodes.filter((node) => node.id === id && voters.includes(node.peer)).length
  const general = diagnose(situation)
  if (general.reason !== 'no-quorum') return general
  if (nodes.some((node) => node.id !== undefined && node.id !== id)) return conflict(nodes, id)
  if (running <= voters.length / 2) return general
  const diagnoses = companions.map(({ name }) => diagnose({ ...situation, companion: name }))
  return diagnoses.find(({ reason }) => reason !== 'no-quorum') ?? lagging(situation)
}
