/** `phoenix trace`: draws one trace, or lists the recent ones. */

import { parseTraceparent } from '../../../../protocols/envelope/message/trace.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Trace, TraceSummary } from '../../../monitoring/types.ts'
import type { Register } from '../../cli.ts'
import { withSession } from '../../options.ts'
import { Output, table } from '../../output.ts'
import { openSession, type SessionFlags } from '../../session.ts'
import { describeOutcome, drawTrace, traceDuration } from '../../waterfall.ts'

type Flags = SessionFlags & { json?: boolean; failed?: boolean }

export const trace: Register = (program, cli) => {
  const command = program.command('trace').description('Draw a trace as a waterfall, or list the recent traces')
  withSession(command.argument('[id]', 'a trace id, a traceparent, or the UUID of a message in the trace'))
    .option('--failed', 'list only traces with a failure')
    .addHelpText('after', EXAMPLES)
    .action(async (given: string | undefined, flags: Flags) => {
      const output = new Output(cli, flags)
      const id = given === undefined ? undefined : traceIdOf(given)
      await using session = await openSession(cli, flags)
      if (id === undefined) {
        const traces = (await session.call('traces', { failed: flags.failed })) as TraceSummary[]
        output.value(traces, traces.length === 0 ? 'no traces' : table(HEAD, traces.map(row)))
        return
      }
      const found = (await session.call('trace', { id })) as Trace | null
      if (found === null) throw new MeshError('ERR_NO_SUCH_MESSAGE', `No node returned spans of trace ${id}. ${WHY}`)
      output.value(found, drawTrace(found))
    })
}

const WHY =
  'Nodes keep only recent sampled and failed traces, until they restart. Under access rules, the admin permission is needed.'

function traceIdOf(given: string): string {
  const id = parseTraceparent(given)?.traceId ?? given.toLowerCase().replaceAll('-', '')
  if (/^[0-9a-f]{32}$/.test(id)) return id
  throw new MeshError('ERR_USAGE', `${JSON.stringify(given)} is not a trace id, which has 32 hexadecimal digits.`)
}

const HEAD = ['TRACE', 'STARTED', 'FIRST SPAN', 'SPANS', 'TIME', 'RESULT']

function row(summary: TraceSummary): string[] {
  const { traceId, start, operation, destination, spanCount } = summary
  const started = new Date(start).toJSON() ?? ''
  const result = describeOutcome(summary)
  return [traceId, started, `${operation} ${destination}`, String(spanCount), traceDuration(summary), result]
}

const EXAMPLES = `
Examples:
  $ phoenix trace 4bf92f3577b34da6a3ce929d0e0e4736
  $ phoenix trace --failed`
