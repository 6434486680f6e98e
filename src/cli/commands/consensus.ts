/** `phoenix consensus`: inspects and administers a node's Raft groups. */

import { type Command, Option } from 'commander'
import { MeshError } from '../../../protocols/errors.ts'
import type { ControlPlaneStatus, StopSafety } from '../../consensus/types.ts'
import type { Peer } from '../../node/node.ts'
import type { Cli, Register } from '../cli.ts'
import type { GroupStatus } from '../operations/consensus-operations.ts'
import { withRunningNode } from '../options.ts'
import { Output, table } from '../output.ts'
import { openRunningSession, type SessionFlags } from '../session.ts'
import { consensusMembers } from './consensus-members.ts'
import { consensusRecover } from './consensus-recover.ts'

type Flags = SessionFlags & { json?: boolean; to?: string }

type NamedNode = Pick<Peer, 'peerId' | 'name'>

/** A result in its JSON and text forms. */
type Printed = [value: unknown, text: string]

export const consensus: Register = (program, cli) => {
  const group = program.command('consensus').description('Inspect and administer consensus groups')
  const withGroup = (name: string, what: string, isDefault = false): Command =>
    withRunningNode(group.command(name, { isDefault }).description(what).argument('[group]'))

  action(cli, withGroup('status', 'Show the leader and log position', true), async (call) => {
    const found = (await call('consensus')) as GroupStatus[]
    const groups = found.length === 0 ? 'no group is open' : table(STATUS, found.map(statusRow))
    const plane = (await call('controlPlane')) as ControlPlaneStatus
    return [found, [groups, ...controlPlaneLines(plane)].join('\n')]
  })
  const members = withGroup('members', 'List voters and learners, their progress, and whether they are in the mesh')
  action(cli, members.addHelpText('after', MEMBERS_HELP), async (call) => {
    const groups = (await call('consensus')) as GroupStatus[]
    const nodes = [await call('info'), ...((await call('peers')) as unknown[])] as NamedNode[]
    const names = new Map(nodes.map(({ peerId, name }) => [peerId, name]))
    const rows = groups.flatMap((status) => membersOf(status, names))
    const cells = rows.map(memberRow)
    return [rows, rows.length === 0 ? 'no group is open' : table(MEMBERS, cells)]
  })
  const transfer = withGroup('transfer', 'Transfer leadership to another voter')
  transfer.addOption(new Option('--to <peerId>', 'the new leader (default: the most up-to-date voter)'))
  action(cli, transfer, async (call) => {
    const done = (await call('transferLeadership')) as { group: string }
    return [done, `transferred leadership of ${done.group}`]
  })
  action(cli, withGroup('snapshot', 'Take a snapshot and compact the log'), async (call) => {
    const taken = (await call('snapshot')) as { group: string; index: number; term: number }
    return [taken, `${taken.group}: snapshot at index ${taken.index}, term ${taken.term}`]
  })
  withRunningNode(
    group.command('safe-to-stop').description('Check that every group keeps its majority without this node')
  )
    .addHelpText('after', SAFE_TO_STOP_HELP)
    .action(async (flags: Flags) => {
      await using session = await openRunningSession(cli, flags, 'phoenix consensus')
      const result = (await session.call('safeToStop', {})) as StopSafety
      new Output(cli, flags).value(result, result.safe ? 'It is safe to stop this node.' : result.reasons.join('\n'))
      if (!result.safe)
        throw new MeshError(
          'ERR_NO_QUORUM',
          'It is not safe to stop this node. Try again once a majority of the other voters has caught up.'
        )
    })
  consensusMembers(group, cli)
  consensusRecover(group, cli)
}

function action(cli: Cli, command: Command, ask: (call: (name: string) => Promise<unknown>) => Promise<Printed>): void {
  command
    .addHelpText(
      'after',
      `\nExamples:\n  $ phoenix consensus ${command.name()}\n  $ phoenix consensus ${command.name()} config --json`
    )
    .action(async (name: string | undefined, flags: Flags) => {
      const output = new Output(cli, flags)
      await using session = await openRunningSession(cli, flags, 'phoenix consensus')
      const { to } = flags
      output.value(...(await ask((operation) => session.call(operation, { group: name, to }))))
    })
}

const STATUS = ['GROUP', 'ROLE', 'TERM', 'LEADER', 'COMMIT', 'APPLIED', 'VOTERS']
const MEMBERS = ['GROUP', 'PEER', 'ROLE', 'STATE', 'LOG', 'IN-MESH', 'NAME']

const SAFE_TO_STOP_HELP = `
The exit code is 0 if the other voters that run and have caught up are a majority in every group, and 1 otherwise.

Example:
  $ phoenix consensus safe-to-stop --data ./data && systemctl restart phoenix`

const MEMBERS_HELP = `
IN-MESH says whether this node sees the member now. Only the leader knows LOG, the last index that a member has
stored, and its STATE: replicate (receives new entries), probe (has not answered yet, or its log position is being
searched) or snapshot (receives a snapshot). With --json, ROLE is "part", STATE is "leads" and "state", LOG is "match" and
IN-MESH is "inMesh".`

function statusRow({ group, role, term, leader, commit, applied, voters, ended, recovery }: GroupStatus): string[] {
  const part = [role, recovery, ended && `since ${ended.code}`].filter(Boolean).join(', ')
  return [group, part, text(term), leader ?? '-', text(commit), text(applied), text(voters.length)]
}

function controlPlaneLines({ id, role, voters, standbys, problem }: ControlPlaneStatus): string[] {
  if (problem?.reason === 'none') return []
  const counts = `voters ${voters.length}, standbys ${standbys.length}`
  const summary = id ? [`control plane ${id}: this node is a ${role}; ${counts}`] : []
  const lines = [...summary, ...standbys.map((peer) => `standby ${peer}`), ...(problem ? [problem.message] : [])]
  return lines.length === 0 ? [] : ['', ...lines.map((line) => line.replace(/\p{Cc}/gu, '·'))]
}

interface Member {
  group: string
  peer: string
  part: 'voter' | 'learner'
  leads: boolean
  /** Replication state. Known only on the leader. */
  state: string | undefined
  match: number | undefined
  /** Whether the member is this node or is in its membership view. */
  inMesh: boolean
  /** Known only while the member is in the mesh. */
  name: string | undefined
}

function membersOf(
  { group, leader, voters, learners, progress }: GroupStatus,
  names: ReadonlyMap<string, string>
): Member[] {
  return [...voters, ...learners].map((peer) => {
    const known = progress.find((one) => one.peer === peer)
    const part = voters.includes(peer) ? 'voter' : 'learner'
    const presence = { inMesh: names.has(peer), name: names.get(peer) }
    return { group, peer, part, leads: peer === leader, state: known?.state, match: known?.match, ...presence }
  })
}

function memberRow({ group, peer, part, leads, state, match, inMesh, name }: Member): string[] {
  return [group, peer, part, leads ? 'leads' : text(state), text(match), inMesh ? 'yes' : 'no', text(name)]
}

function text(value: string | number | undefined): string {
  return value === undefined ? '-' : String(value)
}
