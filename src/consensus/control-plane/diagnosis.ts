/** Explains why the control plane or a companion group does not answer. */

import { CONFIGURED_ID } from '../../../protocols/consensus/announcement.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { formatSize } from '../../base/units.ts'
import { isSameSet } from '../core/raft/configuration.ts'
import type { ControlPlaneStatus } from '../types.ts'
import type { AnnouncedNode } from './announcements.ts'

type Diagnosis = NonNullable<ControlPlaneStatus['problem']>

export interface Situation {
  /** The control plane that this node uses, once it has chosen one. */
  readonly id: string | undefined
  /** Its voters, as far as they are known. */
  readonly voters: readonly string[]
  /** All visible announcements, including this node's. */
  readonly nodes: readonly AnnouncedNode[]
  /** The error with which this node has refused a peer of another protocol level, if it has. */
  levelRefusal(peer: string): MeshError | undefined
  readonly isJoined: boolean
  /** The nodes that have seen a control plane. */
  witnesses(): readonly string[]
  /** The companion group that is needed, if any. */
  readonly companion?: string | undefined
}

const NONE =
  'This call needs a control plane, and this node sees none. Start three nodes with a dataDir and ' +
  'controlPlane: { expect: 3 } (phoenix start --expect-voters 3), or one with expect: 1 for development. ' +
  'If they are running, check "bootstrap", and that access rules allow them to "vote".'

const UNJOINED =
  'This node has not joined its mesh, which may already have a control plane, so it founds none. ' +
  'Start a node at one of its "bootstrap" addresses. The first node of a new mesh needs no "bootstrap".'

export function diagnose(situation: Situation): Diagnosis {
  const { id, nodes } = situation
  const ids = idsOf(nodes)
  if (id === undefined) return ids.length > 1 ? conflict(nodes, undefined) : formation(situation)
  if (ids.length > 0 && !ids.includes(id)) {
    const message =
      `This node uses ${nameOf(id)}, of which no node is in the mesh, and it now sees ${ids.map(nameOf).join(' and ')}. ` +
      'If the first was deleted on purpose, restart this node to use the new one. Otherwise start its voters again.'
    return { reason: 'replaced', message }
  }
  return unfitVoters(situation) ?? noQuorum(situation)
}

export function errorOf({ reason, message }: Diagnosis): MeshError {
  return new MeshError(reason === 'no-quorum' ? 'ERR_NO_QUORUM' : 'ERR_NO_CONSENSUS', message, { details: { reason } })
}

/** `own` is the control plane that this node keeps. */
export function conflict(nodes: readonly AnnouncedNode[], own: string | undefined): Diagnosis {
  const hostsOf = (id: string): string => list(nodes.filter((node) => node.id === id).map(({ peer }) => peer))
  const groups = idsOf(nodes).map((id) => `${nameOf(id)} on ${hostsOf(id)}`)
  const choice = own === undefined ? 'This node uses none of them.' : `This node keeps ${nameOf(own)}.`
  const message =
    `The mesh has more than one control plane: ${groups.join('; ')}. They are never merged. ${choice} ` +
    'Stop the nodes of the one that you do not want, and delete their data folders before you start them again.'
  return { reason: 'conflict', message }
}

/** Applies while a companion group still has other voters than the control plane. */
export function lagging({ id, voters, nodes }: Situation): Diagnosis | undefined {
  const held = nodes.flatMap((node) => (node.id === id ? Object.entries(node.companions ?? {}) : []))
  const members = held.filter(([, { member }]) => member)
  const hasFollowed = (name: string): boolean =>
    members.some(([other, one]) => other === name && isSameSet(one.voters, voters))
  const behind = new Map(members.filter(([name]) => !hasFollowed(name)))
  if (behind.size === 0) return undefined
  const groups = [...behind.keys()].sort().map((name) => {
    const own = list(behind.get(name)!.voters)
    return `The group "${name}" has not followed the control plane's change of voters yet. Its voters are ${own}.`
  })
  const message =
    `${groups.join(' ')} Keep these voters running. If this lasts, check that each voter is running ` +
    'with a dataDir, and read its log.'
  return { reason: 'lagging', message }
}

export function nameOf(id: string): string {
  return id === CONFIGURED_ID ? 'the control plane of controlPlane.voters' : `control plane ${id}`
}

function formation({ nodes, isJoined, witnesses }: Situation): Diagnosis {
  const candidates = nodes.filter(({ expect }) => expect !== undefined)
  const sizes = [...new Set(candidates.map(({ expect }) => expect!))].sort((a, b) => a - b)
  const [expect] = sizes
  if (expect === undefined) return { reason: 'none', message: NONE }
  if (!isJoined) return { reason: 'forming', message: UNJOINED }
  const absent = idsOf(nodes).length === 0 ? witnesses() : []
  if (absent.length > 0) {
    const message =
      'This mesh has a control plane whose nodes are all away, so no other is founded. Start its voters again. ' +
      `If it was deleted on purpose, wipe its standbys too, and restart the nodes that remember it: ${list(absent)}.`
    return { reason: 'no-quorum', message }
  }
  if (sizes.length > 1) {
    const hostsOf = (size: number): string =>
      list(candidates.filter((one) => one.expect === size).map(({ peer }) => peer))
    const values = sizes.map((size) => `${size} on ${hostsOf(size)}`).join('; ')
    const message = `The control plane cannot form because controlPlane.expect differs: ${values}. Give these nodes the same value.`
    return { reason: 'mismatch', message }
  }
  const missing = expect - candidates.length
  const progress =
    candidates.length === 1
      ? 'This is normal at a first start. If it lasts, check that the founder can write to disk.'
      : 'They are agreeing on the founder list. If this lasts, check that they reach each other and can write to disk.'
  const advice =
    missing > 0
      ? `Start ${missing} more with a dataDir and controlPlane: { expect: ${expect} }, and check that they join this mesh.`
      : progress
  const seen = `${Math.min(candidates.length, expect)} of ${expect} founders seen`
  return { reason: 'forming', message: `The control plane has not formed yet: ${seen}. ${advice}` }
}

/** Applies if the voters that can never hold the companion group leave it no majority. */
function unfitVoters({ id, voters, nodes, companion }: Situation): Diagnosis | undefined {
  if (companion === undefined) return undefined
  const present = nodes.filter((node) => node.id === id && voters.includes(node.peer))
  const unfit = present.filter(({ companions }) => companions?.[companion] === undefined)
  if (unfit.length === 0 || present.length - unfit.length > voters.length / 2) return undefined
  const start = `Too few of the control plane's ${voters.length} voters can hold "${companion}".`
  const peers = list(unfit.map(({ peer }) => peer))
  return { reason: 'diskless', message: `${start} Without a dataDir: ${peers}. Give every voter a dataDir.` }
}

function noQuorum({ id, voters, nodes, companion, levelRefusal }: Situation): Diagnosis {
  const absent = voters.filter((peer) => !nodes.some((node) => node.peer === peer && node.id === id))
  const running = voters.length - absent.length
  const group = companion === undefined ? 'the control plane' : `"${companion}"`
  const count = voters.length === 0 ? 'none of its voters is' : `${running} of ${voters.length} voters are`
  const missing = absent.length === 0 ? '' : ` Missing: ${list(absent)}.`
  const full = nodes.filter(({ peer, disk }) => voters.includes(peer) && disk && disk.free <= disk.capacity / 8)
  const free = full.map(({ peer, disk }) => `${formatSize(disk!.free)} free on ${peer}`)
  const cause =
    running - full.length > voters.length / 2
      ? 'An election may be in progress, or the timeout may be too short for a round trip. Try again. If this lasts, run "phoenix consensus" on the voters and read their logs.'
      : `Too many of their disks are full: ${list(free)}. Free space or enlarge the disks. The voters then resume by themselves.`
  // A voter of another level is running, so a recovery would split the group.
  const refused = absent.find(levelRefusal)
  const remedy =
    refused === undefined
      ? 'Start a majority of the voters. If it is lost for good, run "phoenix consensus recover control-plane" on a survivor.'
      : `${refused} is refused: ${levelRefusal(refused)!.message}`
  const advice = running > voters.length / 2 ? cause : remedy
  return {
    reason: 'no-quorum',
    message: `No leader of ${group} answered, and ${count} in the mesh.${missing} ${advice}`
  }
}

function idsOf(nodes: readonly AnnouncedNode[]): string[] {
  return [...new Set(nodes.flatMap(({ id }) => id ?? []))].sort()
}

function list(peers: readonly string[]): string {
  const shown = peers.toSorted().slice(0, 5).join(', ')
  return peers.length > 5 ? `${shown} and ${peers.length - 5} more` : shown
}
