/** `phoenix doctor` check of the running node's consensus groups. */

import { shellWord } from '../../base/shell-word.ts'
import type { ControlPlaneStatus } from '../../consensus/types.ts'
import type { GroupStatus } from '../operations/consensus-operations.ts'
import { askRunningNode } from './running-node.ts'
import { type Check, type Finding, ok, warning } from './types.ts'

/** Reports warnings and no failures, because the node itself can run, and most of these states pass by themselves. */
export const consensus: Check = async ({ dataDir }) => {
  const groups = (await askRunningNode<GroupStatus[]>(dataDir, 'consensus')) ?? []
  const findings = groups.map((status) => findingOf(status, dataDir!))
  const problem = (await askRunningNode<ControlPlaneStatus>(dataDir, 'controlPlane'))?.problem
  // A mesh needs no control plane, and a group without a leader has its own finding.
  if (problem === undefined || problem.reason === 'none' || problem.reason === 'no-quorum') return findings
  return [...findings, warning('consensus', `the control plane has a problem (${problem.reason})`, problem.message)]
}

function findingOf({ group, role, leader, applied, ended, recovery }: GroupStatus, dataDir: string): Finding {
  const name = `group ${JSON.stringify(group)}`
  const warn = (found: string, remedy: string): Finding => warning('consensus', `${name} ${found}`, remedy)
  const members = `\`phoenix consensus members --data ${shellWord(dataDir)}\``
  if (ended) {
    const remedy =
      ended.code === 'ERR_STORAGE'
        ? 'free some space or fix the disk; the node then rejoins by itself'
        : `run \`phoenix data verify --data ${shellWord(dataDir)}\`, and look for consensus-failed in the node's log`
    return warn(`is out of service on this node (${ended.code}: ${ended.message})`, remedy)
  }
  if (recovery === 'fenced') {
    return warn(
      'was recovered on another node, so this node is fenced and does not vote',
      'make it a voter again with `phoenix consensus add`, or stop it'
    )
  }
  if (recovery === 'restored') {
    return warn(
      'is restored on this node, which does not vote until it has caught up',
      `stop no other voter meanwhile; if this lasts, start the voters that ${members} shows as not in the mesh`
    )
  }
  // A client learns the leader only from its own calls.
  if (role === 'client') return ok('consensus', `${name}: client`)
  if (!leader) {
    return warn(
      'has no leader that this node knows, so writes through this node fail',
      `a majority of the voters must be running; ${members} shows which are in the mesh`
    )
  }
  return ok('consensus', `${name}: ${role}, applied index ${applied}`)
}
