/** Flags and argument parsers shared by several commands. */

import { type Command, InvalidArgumentError, Option } from 'commander'

export function withJson(command: Command): Command {
  return command.option('--json', 'print JSON; streams print one value per line')
}

/** Flags of commands that work on a data folder. */
export function withData(command: Command): Command {
  return withJson(command).option('--data <folder>', 'the data folder of the node (PHOENIX_DATA, ./data)')
}

/** Flags of commands that connect to a mesh. */
export function withSession(command: Command): Command {
  return withJson(command)
    .addOption(new Option('--data <folder>', 'use the node running on this folder (PHOENIX_DATA, ./data)'))
    .addOption(
      new Option('--bootstrap <address…>', 'join through this peer, or the peers in this file, for this command only')
        .argParser(collect)
        .conflicts('data')
    )
    .addOption(new Option('--join-timeout <ms>', 'how long joining may take').argParser(milliseconds).default(10_000))
}

/** Flags that select the message type and the receiving instance. */
export function withTarget(command: Command): Command {
  return command
    .option('--type <type>', 'the type of the message')
    .option('--peer <peerId>', 'only the agent on this host')
    .option('--instance <id>', 'only this instance')
    .option('--key <key>', 'messages with the same key go to the same instance, in order')
}

export function guarantee(): Option {
  return new Option('--delivery <mode>', 'the delivery guarantee').choices([
    'at-most-once',
    'at-least-once',
    'exactly-once'
  ])
}

export function priorities(): Option {
  return new Option('--priority <priority>').choices(['low', 'normal', 'high', 'critical'])
}

/** Collects the values of a repeatable option. */
export function collect(value: string, previous: string[] = []): string[] {
  return [...previous, value]
}

export const milliseconds = whole('a whole number of milliseconds')
export const count = whole('a whole number')

const UNIT_MS: Record<string, number> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 }
const MAX_DURATION_MS = 2 ** 40

/** Parses `1500`, `90s` or `2h` into milliseconds. */
export function duration(text: string): number {
  const [, amount, unit = 'ms'] = /^(\d+)(ms|s|m|h|d)?$/.exec(text) ?? []
  const ms = Number(amount) * UNIT_MS[unit]!
  if (ms <= MAX_DURATION_MS) return ms
  throw new InvalidArgumentError('It must be whole milliseconds or have a unit (90s, 15m, 2h, 7d), up to 34 years.')
}

/** Parses an ISO 8601 date and time into UTC. A time without an offset is local. */
export function dateTime(text: string): string {
  const [, day] = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:?\d\d)?$/.exec(text) ?? []
  const date = new Date(text)
  // `Date` would turn February 30 into a day in March.
  if (day === undefined || Number.isNaN(date.getTime()) || !new Date(day).toJSON()?.startsWith(day)) {
    throw new InvalidArgumentError('It must be a date and time such as 2030-01-31T09:00:00Z.')
  }
  return date.toISOString()
}

function whole(what: string): (text: string) => number {
  return (text) => {
    if (!/^\d{1,10}$/.test(text)) throw new InvalidArgumentError(`It must be ${what}.`)
    return Number(text)
  }
}
