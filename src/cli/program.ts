import { createRequire } from 'node:module'
import { Command } from 'commander'
import type { Cli, Register } from './cli.ts'
import { agents } from './commands/agents.ts'
import { auth } from './commands/auth.ts'
import { bench } from './commands/bench.ts'
import { cancel } from './commands/cancel.ts'
import { certificates } from './commands/certificates.ts'
import { completion } from './commands/completion.ts'
import { consensus } from './commands/consensus.ts'
import { counters } from './commands/counters.ts'
import { dashboard } from './commands/dashboard.ts'
import { data } from './commands/data.ts'
import { deadLetters } from './commands/dead-letters.ts'
import { describe } from './commands/describe.ts'
import { doctor } from './commands/doctor.ts'
import { explain } from './commands/explain.ts'
import { gather } from './commands/gather.ts'
import { gossip } from './commands/gossip.ts'
import { init } from './commands/init.ts'
import { jobs } from './commands/jobs.ts'
import { keys } from './commands/keys.ts'
import { mcp } from './commands/mcp.ts'
import { peers } from './commands/peers.ts'
import { positions } from './commands/positions.ts'
import { publish } from './commands/publish.ts'
import { request } from './commands/request.ts'
import { send } from './commands/send.ts'
import { start } from './commands/start.ts'
import { subscribe } from './commands/subscribe.ts'
import { top } from './commands/top.ts'
import { trace } from './commands/trace.ts'

const COMMANDS: readonly Register[] = [
  init,
  start,
  peers,
  agents,
  describe,
  request,
  gather,
  send,
  cancel,
  jobs,
  publish,
  subscribe,
  positions,
  explain,
  deadLetters,
  consensus,
  gossip,
  mcp,
  auth,
  bench,
  counters,
  top,
  trace,
  dashboard,
  doctor,
  data,
  keys,
  certificates,
  completion
]

/** Builds the `phoenix` command-line program. Usage errors are thrown and never exit the process. */
export function createProgram(cli: Cli): Command {
  const { version } = createRequire(import.meta.url)('phoenix-mesh/package.json') as { version: string }
  const program = new Command('phoenix')
    .description('Run and inspect phoenix-mesh nodes')
    .version(version)
    .exitOverride()
    .showSuggestionAfterError()
    .configureOutput({
      writeOut: (text) => void cli.stdout.write(text),
      // `run` prints the thrown error.
      outputError: () => {},
      writeErr: (text) => void cli.stderr.write(text)
    })
    .addHelpText('after', '\nExit codes: 0 success, 1 failure, 2 bad usage.')
  for (const register of COMMANDS) register(program, cli)
  return program
}
