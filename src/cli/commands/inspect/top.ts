/** `phoenix top`: shows live message rates for a node and its agents. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Metric } from '../../../telemetry/metric.ts'
import { type Activity, type AgentActivity, activityBetween } from '../../activity.ts'
import type { Cli, Register } from '../../cli.ts'
import { count, examples, withRunningNode } from '../../options.ts'
import { Output, table } from '../../output.ts'
import { openRunningSession, type Session, type SessionFlags } from '../../session.ts'

interface Flags extends SessionFlags {
  json?: boolean
  count?: number
}

const REFRESH_MS = 1_000
/** Moves the cursor to the top left and clears the screen. */
const CLEAR_SCREEN = '\x1b[H\x1b[J'

export const top: Register = (program, cli) => {
  withRunningNode(program.command('top').description('Show node and agent activity every second until Ctrl-C'))
    .option('--count <times>', 'exit after this many updates', count)
    .addHelpText('after', examples('top --data ./data', 'top --count 1 --json'))
    .action(async (flags: Flags) => {
      await using session = await openRunningSession(cli, flags, 'phoenix top')
      try {
        await watch(cli, session, flags)
      } catch (error) {
        // Ctrl-C is the normal way to exit.
        if (!cli.signal.aborted) throw error
      }
    })
}

async function watch(cli: Cli, session: Session, flags: Flags): Promise<void> {
  const output = new Output(cli, flags)
  const isScreen = 'isTTY' in cli.stdout && cli.stdout.isTTY === true
  const sample = async () => ({ metrics: (await session.call('metrics', {})) as Metric[], at: performance.now() })
  let before = await sample()
  for (let left = flags.count ?? Number.POSITIVE_INFINITY; left > 0; left--) {
    await sleep(REFRESH_MS, undefined, { signal: cli.signal })
    const now = await sample()
    const activity = activityBetween(before.metrics, now.metrics, (now.at - before.at) / 1_000)
    if (isScreen && !output.json) cli.stdout.write(CLEAR_SCREEN)
    output.value(activity, `${textOf(activity)}${isScreen ? '' : '\n'}`)
    before = now
  }
}

const NODE = ['NODE', 'PEERS', 'SENT/S', 'ASKED/S', 'PUBLISHED/S', 'KIB/S', 'OUTBOX', 'LOOP', 'LATE']
const AGENTS = ['AGENT', 'MESSAGES/S', 'REQUESTS/S', 'FAILURES/S', 'PENDING', 'LATENCY']

function textOf({ node, agents }: Activity): string {
  const { name, peers, sent, asked, published, bytes, outbox, busy, lag } = node
  const rates = [sent, asked, published, bytes / 1_024].map(whole)
  const row = [name, String(peers), ...rates, String(outbox), `${whole(100 * busy)} %`, milliseconds(lag)]
  return `${table(NODE, [row])}\n\n${agents.length === 0 ? 'no agent is registered' : table(AGENTS, agents.map(agentRow))}`
}

function agentRow({ agent, messages, requests, failures, pending, latency }: AgentActivity): string[] {
  const rates = [messages, requests, failures].map(whole)
  return [agent, ...rates, String(pending), latency === undefined ? '-' : milliseconds(latency)]
}

function whole(value: number): string {
  return Math.round(value).toLocaleString('en')
}

function milliseconds(ms: number): string {
  return `${ms.toFixed(ms < 10 ? 2 : 0)} ms`
}
