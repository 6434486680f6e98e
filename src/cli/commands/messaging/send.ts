/** `phoenix send`: sends a one-way message and prints its receipt. */

import { Option } from 'commander'
import { MeshError } from '../../../../protocols/errors.ts'
import { ON_KEY } from '../../../../protocols/replicated-jobs/limits.ts'
import type { Receipt } from '../../../messaging/types.ts'
import { escapeControls } from '../../../telemetry/escape.ts'
import type { Register } from '../../cli.ts'
import { budgetOf } from '../../job-options.ts'
import {
  collect,
  dateTime,
  duration,
  guarantee,
  milliseconds,
  priorities,
  withSession,
  withTarget
} from '../../options.ts'
import { Output } from '../../output.ts'
import { type PayloadFlags, payload, withPayload } from '../../payload.ts'
import { openRunningSession, openSession, type SessionFlags } from '../../session.ts'

interface Flags extends SessionFlags, PayloadFlags {
  json?: boolean
  all?: boolean
  type?: string
  peer?: string
  instance?: string
  key?: string
  delivery?: string
  durable?: boolean
  replicated?: boolean
  rerun?: boolean
  tenant?: string
  budget?: string[]
  onKey?: string
  maxDelay?: number
  id?: string
  priority?: string
  delay?: number
  at?: string
  ttl?: number
  timeout?: number
}

export const send: Register = (program, cli) => {
  const command = program.command('send').description('Send a message to an agent and print its receipt')
  withPayload(command.argument('<agent>'))
  withSession(withTarget(command))
    .addOption(guarantee())
    .option('--durable', 'keep it on disk until it is settled; return once it is stored')
    .addOption(
      new Option('--replicated', 'store it as a job on the control plane; see phoenix jobs').conflicts([
        'all',
        'peer',
        'instance'
      ])
    )
    .option('--id <id>', 'an idempotency key, unique per sending node unless --replicated')
    .option('--rerun', 'with --replicated, queue the job with this id again if it has failed or was cancelled')
    .option('--tenant <name>', 'with --replicated, the customer for whom the job runs; tenants take turns')
    .option(
      '--budget <resource:amount>',
      'with --replicated, the most that the job and its descendants may use; repeatable',
      collect
    )
    .addOption(
      new Option('--on-key <action>', 'with --replicated, what to do with the unfinished jobs of --key').choices(ON_KEY)
    )
    .option('--max-delay <ms>', 'the longest time by which --on-key replace or restart can put off the work', duration)
    .addOption(priorities())
    .option('--all', 'send to every instance and print a receipt for each')
    .option('--delay <ms>', 'send it later, such as 1500, 90s or 2h', duration)
    .addOption(new Option('--at <time>', 'send it at this ISO 8601 time').argParser(dateTime).conflicts('delay'))
    .option('--ttl <ms>', 'the time after which the message expires', milliseconds)
    .option('--timeout <ms>', 'how long to wait for the receipt', milliseconds)
    .addHelpText('after', EXAMPLES)
    .action(async (agent: string, argument: string | undefined, flags: Flags) => {
      const output = new Output(cli, flags)
      const read = await payload(argument, cli.stdin, flags)
      const {
        type,
        id,
        key,
        peer,
        instance,
        delivery,
        durable,
        priority,
        ttl,
        timeout,
        delay,
        at,
        replicated = false
      } = flags
      const options = {
        type,
        id,
        key,
        delivery,
        durable: replicated ? 'replicated' : durable,
        priority,
        ttl,
        timeout,
        delay,
        at,
        ...termsOf(flags),
        ...(flags.rerun && { rerun: true }),
        ...(flags.all && { to: 'all' })
      }
      const scheduled = !replicated && (delay !== undefined || at !== undefined)
      await using session = await (scheduled
        ? openRunningSession(cli, flags, 'A send with --delay or --at')
        : openSession(cli, flags))
      const data = await read(session)
      const receipts = (await session.call('send', { agent, peer, instance, data, options })) as Receipt | Receipt[]
      output.value(
        receipts,
        [receipts]
          .flat()
          .map((receipt) => escapeControls(line(receipt, replicated)))
          .join('\n')
      )
    })
}

const EXAMPLES = `
Examples:
  $ phoenix send worker '{"job":7}'
  $ phoenix send worker '{"job":7}' --replicated --id order-7
  $ phoenix send writer draft --replicated --tenant acme --budget tokens:2000000
  $ phoenix send indexer doc-7 --replicated --key doc-7 --on-key replace --delay 5s --max-delay 1m
  $ phoenix send worker ping --all --delivery at-most-once --json`

/** The options that only a replicated job takes. */
function termsOf({ replicated, tenant, onKey, maxDelay, ...flags }: Flags): object {
  const terms = Object.entries({ tenant, onKey, maxDelay, ...budgetOf(flags) }).filter(
    ([, value]) => value !== undefined
  )
  if (replicated || terms.length === 0) return Object.fromEntries(terms)
  throw new MeshError('ERR_USAGE', '--tenant, --budget, --on-key and --max-delay apply only to jobs. Add --replicated.')
}

function line(receipt: Receipt, replicated: boolean): string {
  const { status, id, state } = receipt
  if (state === 'failed' || state === 'cancelled') return `${status} ${id} (${state}; add --rerun to run it again)`
  return replicated || status === 'stored' || status === 'scheduled' ? `${status} ${id}` : sentLine(receipt)
}

function sentLine({ id, status, peer, attempts, transport, route }: Receipt): string {
  const way = transport === route ? route : `${transport}, ${route}`
  return `${status} ${id} to ${peer}, ${attempts === 1 ? 'first attempt' : `${attempts} attempts`}, ${way}`
}
