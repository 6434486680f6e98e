/** `phoenix request`: sends a request and prints the reply or the stream of replies. */

import type { Trace } from '../../../monitoring/types.ts'
import type { Register } from '../../cli.ts'
import { sampledTrace } from '../../operations/trace-operations.ts'
import { milliseconds, withSession, withTarget } from '../../options.ts'
import { Output } from '../../output.ts'
import { type PayloadFlags, payload, withPayload } from '../../payload.ts'
import { openSession, type Session, type SessionFlags } from '../../session.ts'
import { drawTrace } from '../../waterfall.ts'

interface Flags extends SessionFlags, PayloadFlags {
  json?: boolean
  stream?: boolean
  trace?: boolean
  type?: string
  peer?: string
  instance?: string
  key?: string
  timeout?: number
}

export const request: Register = (program, cli) => {
  const command = program.command('request').description('Send a request to an agent and print the reply')
  withPayload(command.argument('<agent>'))
  withSession(withTarget(command))
    .option(
      '--timeout <ms>',
      'how long the reply may take (default: 5000 + its maxDuration; none for a stream)',
      milliseconds
    )
    .option('--stream', 'print each part of a streamed reply')
    .option('--trace', 'sample the request, and draw its trace on standard error')
    .addHelpText('after', EXAMPLES)
    .action(async (agent: string, argument: string | undefined, flags: Flags) => {
      const output = new Output(cli, flags)
      const read = await payload(argument, cli.stdin, flags)
      const { type, key, timeout, peer, instance } = flags
      const { traceId, trace } = flags.trace ? sampledTrace() : {}
      await using session = await openSession(cli, flags)
      const data = await read(session)
      const params = { agent, peer, instance, data, options: { type, key, timeout, trace } }
      try {
        const replies = flags.stream ? session.stream('stream', params) : [await session.call('request', params)]
        for await (const reply of replies) output.reply(reply as { data: unknown })
      } finally {
        if (traceId !== undefined && !cli.signal.aborted) await printTrace(session, traceId, output)
      }
    })
}

/** Never rejects, so that the request alone decides the exit code. With --json the trace is one more line of output. */
async function printTrace(session: Session, id: string, output: Output): Promise<void> {
  try {
    const trace = (await session.call('trace', { id })) as Trace | null
    if (output.json) output.value({ trace }, '')
    else output.note(trace === null ? `No node recorded trace ${id}.` : drawTrace(trace))
  } catch (error) {
    output.error(error)
  }
}

const EXAMPLES = `
Examples:
  $ phoenix request planner '{"from":"SEA"}' --type plan.make --timeout 500
  $ phoenix request planner @job.json --type plan.watch --stream --json
  $ phoenix request planner '{"from":"SEA"}' --type plan.make --trace
  $ echo '{"from":"SEA"}' | phoenix request planner - --type plan.make`
