/** `phoenix invite`, `phoenix hosts` and `phoenix tickets`: manage a mesh that was started with `--create-mesh`. */

import type { HostInfo, TicketInfo } from '../../../../protocols/invitations/messages.ts'
import { plural } from '../../../base/plural.ts'
import type { Invitation } from '../../../security/hosts/types.ts'
import type { Cli, Register } from '../../cli.ts'
import { collect, duration, examples, withData } from '../../options.ts'
import { Output, table } from '../../output.ts'
import { openRunningSession } from '../../session.ts'

interface Flags {
  data?: string
  json?: boolean
  role?: string
  reusable?: boolean
  expires?: number
  address?: string[]
  all?: boolean
  removeHosts?: boolean
}

export const invite: Register = (program, cli) => {
  withData(program.command('invite').description('Print a ticket with which a new host joins'))
    .option('--role <role>', "the host's role in access rules (default: member)")
    .option('--reusable', 'let any number of hosts join, such as containers without a disk')
    .option('--expires <duration>', 'how long the ticket works, such as 15m or 90d (default: 1h)', duration)
    .option('--address <address>', 'where the host can dial the issuer, if not as announced; repeatable', collect)
    .addHelpText(
      'after',
      examples('invite --role worker', 'invite --reusable --expires 90d --address mesh.example.com:4001')
    )
    .action(async (flags: Flags) => {
      const { role, reusable, expires, address: addresses } = flags
      const invitation = await call<Invitation>(cli, flags, 'invite', { role, reusable, expires, addresses })
      const output = new Output(cli, flags)
      output.value(invitation, invitation.ticket)
      const whom = `${reusable ? 'any number of hosts' : 'one host'} with the role ${invitation.role}`
      output.note(`Ticket ${invitation.id} admits ${whom} until ${timeOf(invitation.expiresAt)}. Keep it secret.`)
      output.note(`Run "phoenix start --join TICKET" on a host that can reach ${invitation.addresses.join(' or ')}.`)
      if (addresses === undefined && invitation.addresses.every((address) => address.startsWith('/ip')))
        output.note('If it must use a public address or a name instead, pass --address.')
    })
}

export const hosts: Register = (program, cli) => {
  const group = program.command('hosts').description('List and remove the hosts that have joined with a ticket')
  withData(group.command('list', { isDefault: true }).description('List the hosts with their roles and certificates'))
    .option('--all', 'include removed hosts, and containers that are offline')
    .addHelpText('after', examples('hosts list --all'))
    .action(async (flags: Flags) => {
      const found = await call<HostInfo[]>(cli, flags, 'hosts', { all: flags.all })
      const head = ['NAME', 'ROLE', 'LAST SEEN', 'EXPIRES', 'TICKET', 'PEER ID']
      new Output(cli, flags).value(found, table(head, found.map(hostRow)))
    })
  withData(group.command('remove').description('Revoke the certificate of a host, so that every member refuses it'))
    .argument('<host>', 'its name or peer ID')
    .addHelpText('after', examples('hosts remove laptop'))
    .action(async (host: string, flags: Flags) => {
      const output = new Output(cli, flags)
      const known = await call<TicketInfo[]>(cli, flags, 'tickets', {})
      const removed = await call<HostInfo[]>(cli, flags, 'removeHost', { host })
      output.value(removed, removed.map(({ name, peerId }) => `removed ${name} (${peerId})`).join('\n'))
      for (const { id, state } of known) {
        if (state === 'valid' && removed.some(({ ticket }) => ticket === id))
          output.note(`Its reusable ticket still admits new hosts. To stop that, run "phoenix tickets withdraw ${id}".`)
      }
    })
}

export const tickets: Register = (program, cli) => {
  const group = program.command('tickets').description('List and withdraw the tickets from phoenix invite')
  withData(group.command('list', { isDefault: true }).description('List the tickets, without their secrets'))
    .addHelpText('after', examples('tickets list'))
    .action(async (flags: Flags) => {
      const found = await call<TicketInfo[]>(cli, flags, 'tickets', {})
      const head = ['ID', 'ROLE', 'STATE', 'USES', 'EXPIRES']
      new Output(cli, flags).value(found, found.length === 0 ? 'no tickets' : table(head, found.map(ticketRow)))
    })
  withData(group.command('withdraw').description('Stop a ticket from admitting hosts'))
    .argument('<ticket>', 'its id, or the ticket itself')
    .option('--remove-hosts', 'also remove every host that has joined with it')
    .addHelpText('after', examples('tickets withdraw 3fa85f645717 --remove-hosts'))
    .action(async (ticket: string, { removeHosts, ...flags }: Flags) => {
      const removed = await call<HostInfo[]>(cli, flags, 'withdrawTicket', { ticket, removeHosts })
      const effect = removeHosts ? `removed ${plural(removed.length, 'host')}` : 'hosts that have joined with it stay'
      new Output(cli, flags).value({ withdrawn: true, removed }, `withdrawn; ${effect}`)
    })
}

async function call<Result>(cli: Cli, flags: Flags, operation: string, params: object): Promise<Result> {
  await using session = await openRunningSession(cli, flags, 'Managing hosts and tickets')
  return (await session.call(operation, params)) as Result
}

function hostRow({ name, role, online, lastSeenAt, expiresAt, removedAt, ticket, peerId }: HostInfo): string[] {
  const expiry = removedAt === undefined ? timeOf(expiresAt) : 'removed'
  return [name, role, online ? 'now' : timeOf(lastSeenAt), expiry, ticket ?? '-', peerId]
}

function ticketRow({ id, role, state, uses, reusable, expiresAt }: TicketInfo): string[] {
  return [id, role, state, reusable ? `${uses}, reusable` : `${uses} of 1`, timeOf(expiresAt)]
}

function timeOf(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+/, '')
}
