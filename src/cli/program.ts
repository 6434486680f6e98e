import { Command } from 'commander'
import { RELEASE } from '../../protocols/level.ts'
import type { Cli, Register } from './cli.ts'
import { completion } from './commands/completion.ts'
import { consensus } from './commands/consensus.ts'
import { data } from './commands/data.ts'
import { doctor } from './commands/doctor.ts'
import { init } from './commands/init.ts'
import { agents } from './commands/inspect/agents.ts'
import { bench } from './commands/inspect/bench.ts'
import { counters } from './commands/inspect/counters.ts'
import { dashboard } from './commands/inspect/dashboard.ts'
import { describe } from './commands/inspect/describe.ts'
import { explain } from './commands/inspect/explain.ts'
import { peers } from './commands/inspect/peers.ts'
import { top } from './commands/inspect/top.ts'
import { trace } from './commands/inspect/trace.ts'
import { mcp } from './commands/mcp.ts'
import { cancel } from './commands/messaging/cancel.ts'
import { deadLetters } from './commands/messaging/dead-letters.ts'
import { gather } from './commands/messaging/gather.ts'
import { gossip } from './commands/messaging/gossip.ts'
import { jobs } from './commands/messaging/jobs.ts'
import { positions } from './commands/messaging/positions.ts'
import { publish } from './commands/messaging/publish.ts'
import { request } from './commands/messaging/request.ts'
import { send } from './commands/messaging/send.ts'
import { subscribe } from './commands/messaging/subscribe.ts'
import { auth } from './commands/security/auth.ts'
import { certificates } from './commands/security/certificates.ts'
import { hosts, invite, tickets } from './commands/security/hosts.ts'
import { keys } from './commands/security/keys.ts'
import { start } from './commands/start.ts'

const COMMANDS: readonly Register[] = [
  init,
  start,
  invite,
  hosts,
  tickets,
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
  const program = new Command('phoenix')
    .description('Run and inspect phoenix-mesh nodes')
    .version(RELEASE)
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
