/** `phoenix gather`: sends a request to every instance of an agent. */

import { meshErrorOf } from '../../../../protocols/errors.ts'
import { escapeControls } from '../../../telemetry/escape.ts'
import type { Register } from '../../cli.ts'
import { duration, withSession } from '../../options.ts'
import { formatJson, Output } from '../../output.ts'
import { type PayloadFlags, payload, withPayload } from '../../payload.ts'
import { openSession, type SessionFlags } from '../../session.ts'

interface Flags extends SessionFlags, PayloadFlags {
  json?: boolean
  type?: string
  timeout?: number
}

interface Answer {
  peer: string
  instance?: string
  reply?: { data: unknown }
  error?: { code: string; message: string }
}

export const gather: Register = (program, cli) => {
  const command = program.command('gather').description('Ask every instance of an agent and print the replies')
  withPayload(command.argument('<agent>'))
  withSession(command)
    .option('--type <type>', 'the type of the request')
    .option('--timeout <ms>', 'how long each reply may take (5000)', duration)
    .addHelpText(
      'after',
      '\nExits with 1 if any instance fails.\n\nExamples:\n  $ phoenix gather worker --type status --json'
    )
    .action(async (agent: string, argument: string | undefined, flags: Flags) => {
      const output = new Output(cli, flags)
      const read = await payload(argument, cli.stdin, flags)
      const options = { type: flags.type, timeout: flags.timeout }
      await using session = await openSession(cli, flags)
      const data = await read(session)
      const codes: string[] = []
      let total = 0
      for await (const answer of session.stream('gather', { agent, data, options }) as AsyncIterable<Answer>) {
        output.value(answer, line(answer))
        total++
        if (answer.error !== undefined) codes.push(escapeControls(answer.error.code))
      }
      if (codes.length > 0) throw meshErrorOf(codes[0]!, `${codes.length} of ${total} instances failed`)
    })
}

function line({ peer, instance = '-', reply, error }: Answer): string {
  const result = error === undefined ? formatJson(reply?.data) : `${error.code}: ${error.message}`
  return escapeControls(`${peer} ${instance} ${result}`)
}
