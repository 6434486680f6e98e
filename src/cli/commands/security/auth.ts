/** `phoenix auth`: lists and tests access rules, and issues delegations. */

import { Argument, type Command, Option } from 'commander'
import type { AuthorityExplanation } from '../../../security/authorization/core/explain.ts'
import { ACTIONS, type Rule } from '../../../security/authorization/core/types.ts'
import type { Cli, Register } from '../../cli.ts'
import { keyIdArgument } from '../../key-id-argument.ts'
import { duration, withRunningNode } from '../../options.ts'
import { Output, table } from '../../output.ts'
import { openRunningSession, type SessionFlags } from '../../session.ts'

interface Flags extends SessionFlags {
  json?: boolean
  rules?: string
  type?: string
  zone?: string
  role?: string
}

interface DelegateFlags extends SessionFlags {
  json?: boolean
  action?: string
  type?: string
  ttl?: number
  delegation?: string
}

export const auth: Register = (program, cli) => {
  const group = program.command('auth').description('Show the access rules of a node or a file')
  const examples = '\nExamples:\n  $ phoenix auth\n  $ phoenix auth --rules ./authority.yaml'
  withRules(group)
    .addHelpText('after', examples)
    .action(async (flags: Flags) => {
      const rules = (await runOperation(cli, flags, 'rules', {})) as Rule[]
      new Output(cli, flags).value(rules, rules.length === 0 ? 'no rules: everything is allowed' : formatRules(rules))
    })
  const check = group.command('check').description('Explain whether an action would be allowed')
  check.addArgument(keyIdArgument('<from>', 'an agent name, role, PeerId, key id, certificate name or token name'))
  check.addArgument(new Argument('<action>').choices(ACTIONS))
  check.argument('<to>', 'an agent, a topic, or a group, map, pipeline or rate limit')
  withRules(check)
    .option('--type <type>', 'the message type')
    .option('--zone <zone>', 'the zone that the host of <from> declares')
    .option('--role <role>', 'the name of the certificate of the host of <from>')
    .addHelpText('after', '\nExample:\n  $ phoenix auth check planner request ledger --type balance.read')
    .action(async (from: string, action: string, to: string, _: Flags, command: Command) => {
      const flags = command.optsWithGlobals<Flags>()
      const { type, zone, role } = flags
      const explanation = await runOperation(cli, flags, 'checkAuthority', { from, action, to, type, zone, role })
      new Output(cli, flags).value(explanation, text(explanation as AuthorityExplanation))
    })
  const delegate = group.command('delegate').description("Delegate a local agent's permission to another agent")
  delegate
    .argument('<agent>', 'the agent that has the permission')
    .argument('<holder>')
    .argument('<peerId>', 'the host of the holder')
  delegate.argument('<to>', 'the target that the holder may reach')
  withRunningNode(delegate)
    .addOption(new Option('--action <action>').choices(['request', 'send', 'publish', 'pipeline']).default('request'))
    .option('--type <type>', 'the permitted message type (default: any)')
    .option('--ttl <ms>', 'how long the delegation is valid (default: one hour)', duration)
    .option('--delegation <text>', 'a delegation that <agent> holds and is passing on')
    .addHelpText('after', '\nExample:\n  $ phoenix auth delegate planner helper 12D3Koo… ledger --type balance.read')
    .action(async (agent: string, name: string, peer: string, to: string, _: DelegateFlags, command: Command) => {
      const flags = command.optsWithGlobals<DelegateFlags>()
      const { action, type, ttl, delegation } = flags
      await using session = await openRunningSession(cli, flags, 'phoenix auth')
      const given = await session.call('delegate', {
        agent,
        name,
        peer,
        options: { to, action, type, ttl, delegation }
      })
      new Output(cli, flags).value({ delegation: given }, String(given))
    })
}

function withRules(command: Command): Command {
  return withRunningNode(command).option('--rules <file>', 'read the rules from this file instead of a node')
}

/** With --rules, runs the operation on the file and needs no node. */
async function runOperation(
  cli: Cli,
  flags: Flags,
  operation: 'rules' | 'checkAuthority',
  params: object
): Promise<unknown> {
  if (flags.rules !== undefined) {
    const { fileOperations } = await import('../../operations/authority-operations.ts')
    const operations = await fileOperations(flags.rules)
    return await operations[operation]!(params, cli.signal)
  }
  await using session = await openRunningSession(cli, flags, 'phoenix auth')
  return await session.call(operation, params)
}

const COLUMNS = ['effect', 'action', 'from', 'to', 'type', 'zone'] as const

function formatRules(rules: readonly Rule[]): string {
  const head = COLUMNS.map((column) => column.toUpperCase())
  const rows = rules.map((rule) => COLUMNS.map((column) => rule[column] ?? ''))
  return table(head, rows)
}

function text({ allowed, reason, change, matching, hosts }: AuthorityExplanation): string {
  const parts = [`${allowed ? 'allowed' : 'refused'}: ${reason}`, change]
  if (matching.length > 0) parts.push(`\nrules that match:\n${formatRules(matching)}`)
  if (hosts.length > 0) parts.push(`\nhosts allowed to use this agent name:\n${formatRules(hosts)}`)
  return parts.join('\n')
}
