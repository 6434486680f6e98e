/** `phoenix counters`: prints a node's flow-control counters. */

import type { Register } from '../../cli.ts'
import { examples, withRunningNode } from '../../options.ts'
import { Output, table } from '../../output.ts'
import { openRunningSession, type SessionFlags } from '../../session.ts'

export const counters: Register = (program, cli) => {
  withRunningNode(
    program.command('counters').description('Count messages dropped, refused, spilled, redirected or shed')
  )
    .addHelpText('after', examples('counters --data ./data', 'counters --json'))
    .action(async (flags: SessionFlags & { json?: boolean }) => {
      const output = new Output(cli, flags)
      await using session = await openRunningSession(cli, flags, 'phoenix counters')
      const counted = (await session.call('counters', {})) as Record<string, number>
      const rows = Object.entries(counted).map(([name, count]) => [name, String(count)])
      output.value(counted, table(['COUNTER', 'MESSAGES'], rows))
    })
}
