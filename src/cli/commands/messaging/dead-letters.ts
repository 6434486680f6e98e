/** `phoenix dead-letters`: lists, shows, replays and deletes dead letters. */

import type { DeadLetter } from '../../../delivery/sender/dead-letters/dead-letters.ts'
import type { Receipt } from '../../../messaging/types.ts'
import { escapeControls } from '../../../telemetry/escape.ts'
import type { Register } from '../../cli.ts'
import { examples, withRunningNode } from '../../options.ts'
import { formatValue, Output, table } from '../../output.ts'
import { openRunningSession, type SessionFlags } from '../../session.ts'

type Flags = SessionFlags & { json?: boolean; agent?: string }

/** A dead letter as returned over the control socket. */
type PrintedLetter = Omit<DeadLetter, 'message'>

export const deadLetters: Register = (program, cli) => {
  const group = program.command('dead-letters').description('Inspect and replay messages that could not be delivered')
  withRunningNode(group.command('list', { isDefault: true }).description('List dead letters, oldest first'))
    .option('--agent <name>', 'list only messages addressed to this agent')
    .addHelpText('after', examples('dead-letters list', 'dead-letters list --agent worker --json'))
    .action(async (flags: Flags) => {
      const output = new Output(cli, flags)
      await using session = await openRunningSession(cli, flags, 'phoenix dead-letters')
      const letters: PrintedLetter[] = []
      try {
        for await (const letter of session.stream('deadLetters', { agent: flags.agent })) {
          if (output.json) output.value(letter, '')
          else letters.push(letter as PrintedLetter)
        }
      } finally {
        // The node's own letters come before the error that says that the control plane's are missing.
        if (letters.length > 0) output.value(letters, table(HEAD, letters.map(row)))
      }
      if (!output.json && letters.length === 0) output.value(letters, 'no dead letters')
    })
  withRunningNode(group.command('show').description('Show a dead letter and its data').argument('<id>'))
    .addHelpText('after', examples('dead-letters show 0190b0a2-…'))
    .action(async (id: string, flags: Flags) => {
      const output = new Output(cli, flags)
      await using session = await openRunningSession(cli, flags, 'phoenix dead-letters')
      const letter = (await session.call('deadLetter', { id })) as PrintedLetter
      output.value(letter, formatDeadLetter(letter))
    })
  withRunningNode(group.command('replay').description('Send a dead letter again').argument('<id>'))
    .addHelpText('after', examples('dead-letters replay 0190b0a2-…'))
    .action(async (id: string, flags: Flags) => {
      const output = new Output(cli, flags)
      await using session = await openRunningSession(cli, flags, 'phoenix dead-letters')
      const receipt = (await session.call('replayDeadLetter', { id })) as Receipt | null
      output.value(receipt, receipt === null ? `replayed ${id}` : `${receipt.status} ${receipt.id}`)
    })
  withRunningNode(group.command('drop').description('Delete a dead letter').argument('<id>'))
    .addHelpText('after', examples('dead-letters drop 0190b0a2-…'))
    .action(async (id: string, flags: Flags) => {
      const output = new Output(cli, flags)
      await using session = await openRunningSession(cli, flags, 'phoenix dead-letters')
      await session.call('dropDeadLetter', { id })
      output.value({ id }, `dropped ${id}`)
    })
}

const HEAD = ['ID', 'AGENT', 'TYPE', 'CODE', 'ATTEMPTS', 'GIVEN UP']

function row({ id, agent, type, code, attempts, at }: PrintedLetter): string[] {
  return [id, agent, type, code, String(attempts), new Date(at).toISOString()]
}

function formatDeadLetter(letter: PrintedLetter): string {
  const { id, agent, type, source, code, reason, attempts, at, pipeline, queue, data } = letter
  const lines = [
    ['id', id],
    queue ? ['queue', `${queue.name}, topic ${queue.topic}`] : ['agent', agent],
    ['type', type],
    ['source', source],
    ['why', `${code}: ${reason}`],
    ['attempts', String(attempts)],
    ['given up', new Date(at).toISOString()],
    ...(pipeline ? [['pipeline', `${pipeline.id}, stage ${pipeline.stage}, item ${pipeline.sequence}`]] : [])
  ]
  return `${lines.map(([name, value]) => `${name!.padEnd(10)}${escapeControls(String(value))}`).join('\n')}\n\n${formatValue(data)}`
}
