/** `phoenix keys list`, `rotate` and `revoke`: manage the agent keys of a running node. */

import type { Command } from 'commander'
import type { AgentKey, RevokedKey } from '../../../agent/host/keys.ts'
import type { Cli } from '../../cli.ts'
import { keyIdArgument } from '../../key-id-argument.ts'
import { examples, withData } from '../../options.ts'
import { Output, table } from '../../output.ts'
import { openRunningSession } from '../../session.ts'

interface Flags {
  data?: string
  json?: boolean
  revoked?: boolean
}

export function agentKeys(group: Command, cli: Cli): void {
  const call = async (flags: Flags, operation: string, params: object): Promise<unknown> => {
    await using session = await openRunningSession(cli, flags, 'phoenix keys')
    return await session.call(operation, params)
  }

  withData(group.command('list').description('List the valid agent keys of a running node'))
    .option('--revoked', 'list all known revocations instead')
    .addHelpText('after', examples('keys list', 'keys list --revoked --json'))
    .action(async (flags: Flags) => {
      const found = await call(flags, flags.revoked ? 'revokedKeys' : 'keys', {})
      const text = flags.revoked ? revokedText(found as RevokedKey[]) : keysText(found as AgentKey[])
      new Output(cli, flags).value(found, text)
    })
  withData(group.command('rotate').description('Give an agent a new key; the old key stays valid until it expires'))
    .argument('<agent>')
    .addHelpText('after', examples('keys rotate planner'))
    .action(async (agent: string, flags: Flags) => {
      const made = (await call(flags, 'rotateKey', { agent })) as AgentKey
      new Output(cli, flags).value(made, `${agent} has a new key: ${made.id}`)
    })
  withData(group.command('revoke').description('Revoke a key, or all agent keys of a host, across the mesh'))
    .addArgument(keyIdArgument('<key or PeerId>'))
    .addHelpText('after', examples('keys revoke 6pPCcOPM7xcGIXVWF0CnYg'))
    .action(async (key: string, flags: Flags) => {
      const revoked = (await call(flags, 'revokeKey', { key })) as RevokedKey
      new Output(cli, flags).value(revoked, `${key} is revoked; the revocation is kept until ${date(revoked.until)}`)
    })
}

function keysText(keys: AgentKey[]): string {
  if (keys.length === 0) return 'no agent has a key yet: keys are created on first use'
  const rows = keys.map(({ agent, id, algorithm, from, until, inUse }) => {
    return [agent, id, algorithm, date(from), date(until), inUse ? 'yes' : '-']
  })
  return table(['AGENT', 'KEY', 'ALGORITHM', 'FROM', 'UNTIL', 'IN USE'], rows)
}

function revokedText(revoked: RevokedKey[]): string {
  if (revoked.length === 0) return 'nothing is revoked'
  const rows = revoked.map(({ peer, key, issuer, until }) => [peer, key ?? 'all', issuer, date(until)])
  return table(['HOST', 'KEY', 'BY', 'UNTIL'], rows)
}

function date(time: number): string {
  return new Date(time).toISOString()
}
