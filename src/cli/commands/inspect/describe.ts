/** `phoenix describe`: prints the contract of an agent. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { AgentDescription } from '../../../contracts/types.ts'
import { escapeControls } from '../../../telemetry/escape.ts'
import type { Register } from '../../cli.ts'
import { examples, withSession } from '../../options.ts'
import { Output } from '../../output.ts'
import { openSession, type SessionFlags } from '../../session.ts'

export const describe: Register = (program, cli) => {
  withSession(
    program
      .command('describe')
      .description("Show an agent's operations and their schemas")
      .argument('<agent>', 'an agent name or pattern')
  )
    .addHelpText('after', examples('describe greeter', "describe 'tools.*' --json"))
    .action(async (name: string, flags: SessionFlags & { json?: boolean }) => {
      const output = new Output(cli, flags)
      await using session = await openSession(cli, flags)
      const found = (await session.call('describe', { name })) as AgentDescription[]
      if (found.length === 0) {
        throw new MeshError(
          'ERR_NO_RESPONDERS',
          `No agent "${name}" has an operation that you may call. See phoenix agents.`
        )
      }
      for (const agent of found) output.value(agent, [...linesOf(agent)].map(escapeControls).join('\n'))
    })
}

function* linesOf({ name, description, tags, instances, operations }: AgentDescription): Generator<string> {
  yield description ? `${name}: ${description}` : name
  yield `  instances: ${instances}`
  if (tags.length > 0) yield `  tags: ${tags.join(', ')}`
  for (const { kind, type, description, input, output } of operations) {
    yield `  ${kind} ${type}${description ? `: ${description}` : ''}`
    if (input) yield `    input:  ${JSON.stringify({ ...input, $schema: undefined })}`
    if (output) yield `    output: ${JSON.stringify({ ...output, $schema: undefined })}`
  }
}
