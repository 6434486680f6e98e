/** `phoenix mcp`: serves the mesh to an MCP client over stdio, or hosts an MCP server on the mesh. */

import { addAbortSignal, type Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { InvalidArgumentError, Option } from 'commander'
import * as v from 'valibot'
import { MeshError } from '../../../protocols/errors.ts'
import { exposeSchema } from '../../gateways/expose.ts'
import { SESSION_MODES } from '../../gateways/mcp/config.ts'
import { MAX_LINE } from '../../system/control/types.ts'
import type { Cli, Register } from '../cli.ts'
import { collect, examples, withSession } from '../options.ts'
import { openSession, type Session, type SessionFlags } from '../session.ts'
import { type StartFlags, startNode, withStartFlags } from './start.ts'

/** Leaves room for escaping the line within a control message. */
const MAX_INPUT_LENGTH = MAX_LINE / 4

interface HostFlags {
  env?: string[]
  sessions?: string
}

export const mcp: Register = (program, cli) => {
  const group = program.command('mcp').description('Connect Model Context Protocol clients and servers')

  withSession(group.command('serve').description('Serve agents as MCP tools over stdio'))
    .requiredOption('--expose <pattern>', 'an agent name, or a pattern such as "tools.*"; repeatable', patterns)
    .addHelpText('after', examples("mcp serve --data ./data --expose files --expose 'tools.*'"))
    .action((flags: SessionFlags & { expose: string[] }) => serve(cli, flags))

  const host = withStartFlags(group.command('host').description('Run a node that hosts an MCP server as an agent'))
    .argument('<name>', 'the agent name; hosts with the same name form a pool')
    .argument('<command...>', 'the server program and its arguments, after --')
    .option('--env <name[=value]>', 'pass a variable to the server; repeatable', collect)
    .addOption(
      new Option('--sessions <mode>', 'one process for all, or one for each caller or client').choices(SESSION_MODES)
    )
    .addHelpText('after', examples('mcp host files -- npx -y @modelcontextprotocol/server-filesystem .'))
    .action(async (name: string, [command, ...args]: string[], flags: StartFlags & HostFlags) => {
      const env = Object.fromEntries((flags.env ?? []).map((text) => variableOf(cli, text)))
      const server = { command, args, env, ...(flags.sessions && { sessions: flags.sessions }) }
      // The default folder would clash with the other hosts, and with `phoenix start`, in the same directory.
      await startNode(cli, flags, { given: { mcp: { servers: { [name]: server } } }, ephemeral: true })
    })
  host.options.find(({ long }) => long === '--data')!.description =
    'the folder for the identity and control socket (none by default)'
}

function patterns(value: string, previous: string[] = []): string[] {
  const listed = value.split(',').map((pattern) => pattern.trim())
  const { issues } = v.safeParse(exposeSchema, listed)
  if (issues !== undefined) throw new InvalidArgumentError(`It ${issues[0].message}.`)
  return [...previous, ...listed]
}

function variableOf(cli: Cli, text: string): [name: string, value: string] {
  const equals = text.indexOf('=')
  if (equals >= 0) return [text.slice(0, equals), text.slice(equals + 1)]
  const value = cli.env[text]
  if (value === undefined) throw new MeshError('ERR_USAGE', `--env ${text} is not set. Export it, or add =VALUE.`)
  return [text, value]
}

/** Runs until the client closes standard input, a signal arrives or the node stops. */
async function serve(cli: Cli, flags: SessionFlags & { expose: string[] }): Promise<void> {
  await using session = await openSession(cli, flags)
  const inputFailure = Promise.withResolvers<never>()
  async function* output(): AsyncGenerator<string> {
    for await (const item of session.stream('mcpServe', { expose: flags.expose })) {
      if (typeof item === 'number') relayInput(cli, session, item).catch(inputFailure.reject)
      else yield `${item}\n`
    }
  }
  try {
    await Promise.race([pipeline(output, cli.stdout, { end: false }), inputFailure.promise])
  } catch (error) {
    if (!cli.signal.aborted) throw error
  }
}

async function relayInput(cli: Cli, session: Session, id: number): Promise<void> {
  for await (const line of linesOf(addAbortSignal(cli.signal, cli.stdin))) {
    if (line.trim() !== '') await session.call('mcpInput', { id, line })
  }
  await session.call('mcpInput', { id, line: null })
}

/** Unlike `readline`, this limits the length and does not split at U+2028, which JSON strings may contain. */
async function* linesOf(input: Readable): AsyncGenerator<string> {
  let partial = ''
  for await (const chunk of input.setEncoding('utf8')) {
    const lines = (chunk as string).split('\n')
    lines[0] = partial + lines[0]
    if (lines[0].length > MAX_INPUT_LENGTH) {
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', `An MCP message exceeds ${MAX_INPUT_LENGTH} characters.`)
    }
    partial = lines.pop()!
    yield* lines
  }
}
