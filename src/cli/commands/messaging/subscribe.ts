/** `phoenix subscribe`: prints publications that match a pattern. */

import { InvalidArgumentError, Option } from 'commander'
import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { OVERFLOW_RULES, OVERFLOW_STRATEGIES } from '../../../base/core/flow/overflow.ts'
import type { Cli, Register } from '../../cli.ts'
import { count, examples, withSession } from '../../options.ts'
import { formatValue, Output } from '../../output.ts'
import { openSession, type Session, type SessionFlags } from '../../session.ts'

interface Flags extends SessionFlags {
  json?: boolean
  count?: number
  overflow?: string
  delivery?: string
  durable?: boolean
  replicated?: boolean
  name?: string
  from?: From
  queue?: string
}

type From = 'now' | 'start' | { sequence: number } | { time: number }

type Item = { kind: 'ready' } | { kind: 'message'; message: Message }

export const subscribe: Register = (program, cli) => {
  withSession(program.command('subscribe').description('Print publications until Ctrl-C'))
    .argument('<pattern>', '* matches one token, a trailing > matches one or more')
    .option('--count <messages>', 'exit after this many messages', count)
    .addOption(
      new Option('--overflow <policy>', 'deliver at most once, and do this when the output falls behind').choices(
        OVERFLOW_STRATEGIES.filter((name) => OVERFLOW_RULES[name].divertTo === undefined)
      )
    )
    .addOption(
      new Option(
        '--delivery <guarantee>',
        'at-most-once drops what a slow reader misses (default: at-least-once)'
      ).choices(['at-most-once', 'at-least-once'])
    )
    .option('--queue <name>', 'join a queue group: each publication goes to one of its members')
    .option('--durable', "resume where this --name stopped; it holds the publishers' logs until it is deleted")
    .addOption(
      new Option(
        '--replicated',
        'like --durable, but the control plane keeps the position; also works with --queue'
      ).conflicts('durable')
    )
    .option('--name <name>', 'the name of the durable subscription')
    .option('--from <position>', 'now, start, a sequence number, or a time such as 2026-01-31T12:00:00Z', parseFrom)
    .addHelpText(
      'after',
      examples(
        "subscribe 'orders.*.created'",
        "subscribe 'orders.>' --count 10 --json",
        "subscribe 'orders.>' --durable --name audit",
        "subscribe 'jobs.>' --queue workers",
        "subscribe 'orders.>' --replicated --name audit"
      )
    )
    .action(async (pattern: string, flags: Flags) => {
      await using session = await openSession(cli, flags)
      await follow(cli, session, pattern, flags)
    })
}

async function follow(cli: Cli, session: Session, pattern: string, flags: Flags): Promise<void> {
  const output = new Output(cli, flags)
  const { overflow, delivery, name, from, queue } = flags
  const durable = flags.replicated ? 'replicated' : flags.durable
  const options = { overflow, delivery, durable, name, from, queue }
  let left = flags.count ?? Number.POSITIVE_INFINITY
  if (left === 0) return
  try {
    for await (const item of session.stream('subscribe', {
      pattern,
      options,
      count: flags.count
    }) as AsyncIterable<Item>) {
      if (item.kind === 'ready') {
        output.note(`subscribed to ${pattern}`)
        continue
      }
      const { message } = item
      output.line(message, `${message.time} ${message.subject ?? message.type} ${formatValue(message.data, 0)}`)
      if (--left === 0) return
    }
  } catch (error) {
    // Ctrl-C is the normal way to exit.
    if (!cli.signal.aborted) throw error
  }
}

/** Parses --from into a form that can be sent as JSON. */
export function parseFrom(text: string): From {
  if (text === 'now' || text === 'start') return text
  if (/^[1-9]\d{0,14}$/.test(text)) return { sequence: Number(text) }
  // `Date.parse` would accept 0, -1 and 1.5 as dates.
  const time = /^\d{4}-/.test(text) ? Date.parse(text) : Number.NaN
  if (Number.isNaN(time)) throw new InvalidArgumentError('It must be now, start, a whole number from 1, or a time.')
  return { time }
}
