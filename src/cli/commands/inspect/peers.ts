/** `phoenix peers`: lists the other members of the mesh. */

import type { Peer } from '../../../node/node.ts'
import type { Register } from '../../cli.ts'
import { examples, withSession } from '../../options.ts'
import { Output, table } from '../../output.ts'
import { openSession, type SessionFlags } from '../../session.ts'

export const peers: Register = (program, cli) => {
  withSession(program.command('peers').description('List the other nodes in the mesh'))
    .addHelpText('after', examples('peers', 'peers --json --bootstrap /ip4/192.0.2.5/tcp/4001/p2p/12D3KooW…'))
    .action(async (flags: SessionFlags & { json?: boolean }) => {
      const output = new Output(cli, flags)
      await using session = await openSession(cli, flags)
      const found = (await session.call('peers', {})) as Peer[]
      output.value(found, found.length === 0 ? 'no other host is known' : tableOf(found))
    })
}

/** The role column appears only in a mesh that has roles. */
function tableOf(peers: Peer[]): string {
  const hasRoles = peers.some(({ role }) => role !== undefined)
  const ifRoles = (cell: string): string[] => (hasRoles ? [cell] : [])
  const rows = peers.map(({ peerId, name, role = '-', region, zone, rtt, transport, agents }) => {
    const time = typeof rtt === 'number' ? `${rtt.toFixed(1)} ms` : '-'
    return [peerId, name, ...ifRoles(role), region ?? '-', zone ?? '-', time, transport ?? '-', agents.join(' ')]
  })
  return table(['PEER', 'NAME', ...ifRoles('ROLE'), 'REGION', 'ZONE', 'RTT', 'VIA', 'AGENTS'], rows)
}
