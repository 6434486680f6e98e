/** `phoenix peers`: lists the other members of the mesh. */

import type { Peer } from '../../../node/node.ts'
import type { Register } from '../../cli.ts'
import { examples, withSession } from '../../options.ts'
import { Output, table } from '../../output.ts'
import { openSession, type SessionFlags } from '../../session.ts'

export const peers: Register = (program, cli) => {
  withSession(program.command('peers').description('List the other nodes in the mesh'))
    .option('--all', 'with --json, also list reconnecting nodes that were declared dead')
    .addHelpText('after', examples('peers', 'peers --json --bootstrap /ip4/192.0.2.5/tcp/4001/p2p/12D3KooW…'))
    .action(async (flags: SessionFlags & { json?: boolean; all?: boolean }) => {
      const output = new Output(cli, flags)
      await using session = await openSession(cli, flags)
      // Scripts take the JSON list for the live members.
      const found = (await session.call('peers', { all: flags.all === true || !flags.json })) as Peer[]
      output.value(found, found.length === 0 ? 'no other host is known' : tableOf(found))
    })
}

/** The role column appears only in a mesh that has roles. */
function tableOf(peers: Peer[]): string {
  const hasRoles = peers.some(({ role }) => role !== undefined)
  const ifRoles = (cell: string): string[] => (hasRoles ? [cell] : [])
  const rows = peers.map(({ peerId, name, role = '-', region, zone, rtt, transport, agents, reconnecting }) => {
    const time = typeof rtt === 'number' ? `${rtt.toFixed(1)} ms` : '-'
    const via = reconnecting ? 'reconnecting' : (transport ?? '-')
    return [peerId, name, ...ifRoles(role), region ?? '-', zone ?? '-', time, via, agents.join(' ')]
  })
  return table(['PEER', 'NAME', ...ifRoles('ROLE'), 'REGION', 'ZONE', 'RTT', 'VIA', 'AGENTS'], rows)
}
