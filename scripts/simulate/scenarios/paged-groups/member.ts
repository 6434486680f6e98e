/** What an operator sees and does on a member of the control plane. */

import { MeshError } from '../../../../protocols/errors.ts'
import { COMPANIONS } from '../../../../src/consensus/control-plane/names.ts'
import type { ConsensusStatus, Node } from '../../../../src/index.ts'
import type { MemberStatus } from './hosts.ts'

const CHANGE_TIMEOUT_MS = 10_000

/** Undefined until the node has opened the control plane and its companion groups. `name` selects one of these. */
export function statusOf(node: Node, name: string): MemberStatus | undefined {
  const control = node.consensusGroups()[0]?.status()
  const { groups } = node.controlPlane()
  if (control === undefined || groups.length < COMPANIONS.length) return undefined
  const { role, term, voters } = groups.find(({ group }) => group === name)!
  return {
    leads: role === 'leader' ? term : undefined,
    voters,
    isHealthy: [control, ...groups].every(hasRejoined),
    isCorrupt: [control, ...groups].some(({ ended }) => ended?.code === 'ERR_CORRUPT')
  }
}

/** The condition in "Restore a voter" in docs/operations.md. */
function hasRejoined({ role, recovery, ended, applied, leader }: ConsensusStatus): boolean {
  return (role === 'leader' || role === 'follower') && !recovery && !ended && applied > 0 && leader !== undefined
}

/** The change may fail under faults. The caller repeats it. */
export async function changeVoters(node: Node, voters: readonly string[]): Promise<void> {
  try {
    await node.consensusGroups()[0]?.changeVoters(voters, { timeout: CHANGE_TIMEOUT_MS })
  } catch (error) {
    if (!(error instanceof MeshError)) throw error
  }
}
