/** `phoenix gossip`: spreads and prints rumours, and reads and writes replicated maps. */

import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Cli, Register } from '../../cli.ts'
import { count, examples, milliseconds, withSession } from '../../options.ts'
import { formatValue, Output, table } from '../../output.ts'
import { type PayloadFlags, payload, withPayload } from '../../payload.ts'
import { openSession, type Session, type SessionFlags } from '../../session.ts'

interface Flags extends SessionFlags, PayloadFlags {
  json?: boolean
  ttl?: number
  fanout?: number
  count?: number
  delete?: boolean
  watch?: boolean
}

interface PrintedRumour {
  message: Message
  hops: number
  origin: string
}

interface Entry {
  key: string
  value?: unknown
}

export const gossip: Register = (program, cli) => {
  const group = program.command('gossip').description('Work with rumours and replicated maps')

  const spread = withSession(group.command('spread').description('Spread a rumour to every node')).argument('<topic>')
  withPayload(spread)
    .option('--ttl <ms>', "the rumour's lifetime (default: 30000)", milliseconds)
    .option('--fanout <nodes>', 'how many peers each node gossips with', count)
    .addHelpText('after', examples(`gossip spread config.changed '{"limit":40}'`))
    .action(async (topic: string, argument: string | undefined, flags: Flags) => {
      const output = new Output(cli, flags)
      const read = await payload(argument, cli.stdin, flags)
      await using session = await openSession(cli, flags)
      const data = await read(session)
      const { ttl, fanout } = flags
      const result = (await session.call('gossipSpread', { topic, data, ttl, fanout })) as { id: string }
      output.value(result, `spread ${result.id} to ${topic}`)
    })

  withSession(group.command('listen').description('Print current and new rumours until Ctrl-C'))
    .argument('<pattern>', '* matches one token, a trailing > matches one or more')
    .option('--count <rumours>', 'exit after this many rumours', count)
    .addHelpText('after', examples("gossip listen 'config.*'", "gossip listen '>' --count 1 --json"))
    .action(async (pattern: string, flags: Flags) => {
      await using session = await openSession(cli, flags)
      const rumours = session.stream('gossipListen', { pattern, count: flags.count }) as AsyncIterable<PrintedRumour>
      await print(cli, flags, rumours, ({ message, hops, origin }) => {
        const way = hops === 0 ? 'here' : `${hops} ${hops === 1 ? 'hop' : 'hops'} from ${origin}`
        return `${message.time} ${message.subject} ${formatValue(message.data, 0)} ${way}`
      })
    })

  const map = withSession(group.command('map').description('Print a map, or read or write one key'))
    .argument('<name>')
    .argument('[key]')
  withPayload(map, 'value')
    .option('--delete', 'delete the key')
    .option('--watch', 'print changes until Ctrl-C')
    .addHelpText(
      'after',
      examples('gossip map flags', 'gossip map flags dark-mode true', 'gossip map flags dark-mode --delete')
    )
    .action(async (name: string, key: string | undefined, argument: string | undefined, flags: Flags) => {
      if (flags.delete && (key === undefined || argument !== undefined)) {
        throw new MeshError('ERR_USAGE', '--delete needs a key and cannot be used with a value')
      }
      if (flags.watch && key !== undefined)
        throw new MeshError('ERR_USAGE', '--watch follows the whole map and cannot be used with a key')
      const read = argument === undefined ? undefined : await payload(argument, cli.stdin, flags)
      let found: unknown
      // A temporary node fails to stop if no other node has taken its write, so the result is printed afterwards.
      {
        await using session = await openSession(cli, flags)
        if (flags.watch) return await watch(cli, flags, session, name)
        const value = await read?.(session)
        found = await session.call('gossipMap', { name, key, value, delete: flags.delete })
      }
      new Output(cli, flags).value(found, textOf(found as Entry[] | Entry))
    })
}

function watch(cli: Cli, flags: Flags, session: Session, name: string): Promise<void> {
  const changes = session.stream('gossipWatch', { name }) as AsyncIterable<Entry>
  return print(cli, flags, changes, ({ key, value }) =>
    value === undefined ? `${key} deleted` : `${key} ${formatValue(value, 0)}`
  )
}

async function print<T>(cli: Cli, flags: Flags, items: AsyncIterable<T>, text: (item: T) => string): Promise<void> {
  const output = new Output(cli, flags)
  try {
    for await (const item of items) output.line(item, text(item))
  } catch (error) {
    // Ctrl-C is the normal way to exit.
    if (!cli.signal.aborted) throw error
  }
}

function textOf(found: Entry[] | (Entry & { deleted?: boolean })): string {
  if (Array.isArray(found)) {
    const rows = found.sort((a, b) => (a.key < b.key ? -1 : 1)).map(({ key, value }) => [key, formatValue(value, 0)])
    return rows.length === 0 ? 'the map is empty' : table(['KEY', 'VALUE'], rows)
  }
  if (found.deleted !== undefined) return found.deleted ? `deleted ${found.key}` : `there was no ${found.key}`
  return found.value === undefined ? `there is no ${found.key}` : formatValue(found.value)
}
