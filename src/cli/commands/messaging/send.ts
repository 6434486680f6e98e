/** `phoenix send`: sends a one-way message and prints its receipt. */

import { Option } from 'commander'
import type { Receipt } from '../../../messaging/types.ts'
import { escapeControls } from '../../../telemetry/escape.ts'
import type { Register } from '../../cli.ts'
import { dateTime, duration, guarantee, milliseconds, priorities, withSession, withTarget } from '../../options.ts'
import { Output } from '../../output.ts'
import { payload } from '../../payload.ts'
import { openRunningSession, openSession, type SessionFlags } from '../../session.ts'

interface Flags extends SessionFlags {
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
  id?: string
  priority?: string
  delay?: number
  at?: string
  ttl?: number
  timeout?: number
}

export const send: Register = (program, cli) => {
  const command = program.command('send').description('Send a message to an agent and print its receipt')
  command.argument('<agent>').argument('[data]', 'JSON or text; @file reads a file, - reads standard input')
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
    .addOption(priorities())
    .option('--all', 'send to every instance and print a receipt for each')
    .option('--delay <ms>', 'send it later, such as 1500, 90s or 2h; add --durable to survive restarts', duration)
    .addOption(new Option('--at <time>', 'send it at this ISO 8601 time').argParser(dateTime).conflicts('delay'))
    .option('--ttl <ms>', 'the time after which the message expires', milliseconds)
    .option('--timeout <ms>', 'how long to wait for the receipt', milliseconds)
    .addHelpText('after', EXAMPLES)
    .action(async (agent: string, argument: string | undefined, flags: Flags) => {
      const output = new Output(cli, flags)
      const read = await payload(argument, cli.stdin, output)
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
        ...(flags.rerun && { rerun: true }),
        ...(flags.all && { to: 'all' })
      }
      const scheduled = !replicated && (delay !== undefined || at !== undefined)
      await using session = await (scheduled
        ? openRunningSession(cli, flags, 'A send with --delay or --at')
        : openSession(cli, flags))
      const data = await read(session)
      const operation = replicated ? 'sendReplicated' : 'send'
      const receipts = (await session.call(operation, { agent, peer, instance, data, options })) as Receipt | Receipt[]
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
  $ phoenix send worker ping --all --delivery at-most-once --json`

function line(receipt: Receipt, replicated: boolean): string {
  const { status, id, state } = receipt
  if (state === 'failed' || state === 'cancelled') return `${status} ${id} (${state}; add --rerun to run it again)`
  return replicated || status === 'stored' || status === 'scheduled' ? `${status} ${id}` : sentLine(receipt)
}

function sentLine({ id, status, peer, attempts, transport, route }: Receipt): string {
  const way = transport === route ? route : `${transport}, ${route}`
  return `${status} ${id} to ${peer}, ${attempts === 1 ? 'first attempt' : `${attempts} attempts`}, ${way}`
}
