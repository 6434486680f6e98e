/** `phoenix positions`: lists, declares and deletes the positions of replicated subscriptions and queue groups. */

import type { Command } from 'commander'
import { MeshError } from '../../../../protocols/errors.ts'
import type { DeclareReply, PositionRecord } from '../../../../protocols/replicated-topics/messages.ts'
import type { Register } from '../../cli.ts'
import { milliseconds, withSession } from '../../options.ts'
import { Output, table } from '../../output.ts'
import { openSession, type SessionFlags } from '../../session.ts'
import { parseFrom } from './subscribe.ts'

type Flags = SessionFlags & {
  json?: boolean
  timeout?: number
  queue?: string
  agent?: string
  name?: string
  from?: unknown
}

export const positions: Register = (program, cli) => {
  const group = program
    .command('positions')
    .description('Manage the positions of durable subscriptions and queue groups')
  const command = (name: string, description: string, example: string): Command =>
    withSession(group.command(name, { isDefault: name === 'list' }).description(description))
      .option('--timeout <ms>', 'how long to wait for the control plane (default: 10000)', milliseconds)
      .addHelpText('after', `\nExample:\n  $ phoenix positions ${name} ${example}`)
  const ofOne = (...given: Parameters<typeof command>): Command =>
    command(...given)
      .argument('<pattern>', 'the pattern of the position')
      .option('--queue <name>', 'the queue group')
      .option('--agent <name>', 'the agent of a subscription; needs --name')
      .option('--name <name>', 'the name of the subscription')
  const call = async (operation: string, pattern: string, flags: Flags): Promise<unknown> => {
    const { queue, agent, name, from, timeout } = flags
    if ((queue === undefined) === (agent === undefined) || (queue ?? name) === undefined)
      throw new MeshError('ERR_USAGE', 'Pass either --queue, or --agent and --name.')
    await using session = await openSession(cli, flags)
    return await session.call(operation, { pattern, queue, agent, name, from, timeout })
  }

  command('list', 'List replicated positions with their holders and lag', '--json').action(async (flags: Flags) => {
    const output = new Output(cli, flags)
    await using session = await openSession(cli, flags)
    const rows: string[][] = []
    for await (const position of session.stream('positions', { timeout: flags.timeout })) {
      if (output.json) output.value(position, '')
      else rows.push(row(position as PositionRecord))
    }
    if (!output.json) output.value(rows, rows.length === 0 ? 'no positions' : table(HEAD, rows))
  })
  ofOne(
    'declare',
    'Create a position before its first subscriber; an existing one is not moved',
    "'jobs.>' --queue renderers"
  )
    .option('--from <position>', 'start (default), now, a sequence number, or a time', parseFrom)
    .action(async (pattern: string, flags: Flags) => {
      const reply = (await call('declarePosition', pattern, flags)) as DeclareReply
      new Output(cli, flags).value(reply, reply.created ? 'declared' : 'already exists')
    })
  ofOne('delete', 'Delete a closed position and its backlog', "'orders.>' --agent ledger --name audit").action(
    async (pattern: string, flags: Flags) => {
      if (!(await call('deletePosition', pattern, flags)))
        throw new MeshError('ERR_CONFIG', `There is no such position on "${pattern}". Run "phoenix positions list".`)
      new Output(cli, flags).value({ deleted: true }, 'deleted')
    }
  )
}

const HEAD = ['KIND', 'READER', 'NAME', 'PATTERN', 'LAG', 'OLDEST UNREAD', 'LAST USE', 'HOLDER']

function row({
  agent,
  queue,
  name,
  pattern,
  lag,
  oldestUnreadAge,
  lastUsedAt,
  members,
  holders
}: PositionRecord): string[] {
  const owner = queue === undefined ? ['agent', agent ?? ''] : ['queue', queue]
  const age = lag === 0 ? '-' : `${Math.round(oldestUnreadAge / 1_000)} s`
  const holder = `${holders[0] ?? '-'}${members > 1 ? ` and ${members - 1} more` : ''}`
  return [...owner, name ?? '-', pattern, String(lag), age, new Date(lastUsedAt).toISOString(), holder]
}
