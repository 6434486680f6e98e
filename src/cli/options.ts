/** Flags and argument parsers shared by several commands. */

import { type Command, InvalidArgumentError, Option } from 'commander'
import { decimalOf } from '../../protocols/http2/amounts.ts'
import { parseDuration, parseNumber, parseSize } from '../base/units.ts'

export function withJson(command: Command): Command {
  return command.option('--json', 'print JSON; streams print one value per line')
}

/** Flags of commands that work on a data folder. */
export function withData(command: Command): Command {
  return withJson(command).option('--data <folder>', 'the data folder of the node (PHOENIX_DATA, phoenix.yaml, ./data)')
}

/** Flags of commands that connect to a mesh. */
export function withSession(command: Command): Command {
  return withJson(command)
    .addOption(
      new Option('--data <folder>', 'use the node running on this folder (PHOENIX_DATA, phoenix.yaml, ./data)')
    )
    .addOption(
      new Option('--bootstrap <address…>', 'join through this peer, or the peers in this file, for this command only')
        .argParser(collect)
        .conflicts('data')
    )
    .addOption(new Option('--join-timeout <ms>', 'how long joining may take').argParser(milliseconds).default(10_000))
}

/** Flags of commands about one running node. `--bootstrap` is parsed, so that its refusal can give the reason. */
export function withRunningNode(command: Command): Command {
  for (const option of withSession(command).options) {
    if (option.long === '--bootstrap') option.description = 'refused: a temporary node has none of this state'
    if (option.long === '--join-timeout') option.description = 'has no effect on this command'
  }
  return command
}

/** Flags that select the message type and the receiving instance. */
export function withTarget(command: Command): Command {
  return command
    .option('--type <type>', 'the type of the message')
    .option('--peer <peerId>', 'only the agent on this host')
    .option('--instance <id>', 'only this instance')
    .option('--key <key>', 'equal keys go to the same instance; sends stay in order, requests do not')
}

/** The examples of a command's help. Each is a command line without `phoenix`. */
export function examples(...lines: string[]): string {
  return `\nExample${lines.length > 1 ? 's' : ''}:${lines.map((line) => `\n  $ phoenix ${line}`).join('')}`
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

const MAX_COUNT = 9_999_999_999
const DURATION = 'whole milliseconds or have a unit (90s, 15m, 2h, 7d)'

export const count = whole('a whole number', MAX_COUNT)
export const byteSize = whole('whole bytes or have a unit (64KiB, 1MB)', MAX_COUNT, parseSize)
/** Parses a timeout. */
export const milliseconds = whole(`${DURATION}, up to 115 days`, MAX_COUNT, parseDuration)
/** Parses a delay or lifetime into milliseconds. */
export const duration = whole(`${DURATION}, up to 34 years`, 2 ** 40, parseDuration)

/** Parses a number that may be a fraction. */
export function decimal(text: string): number {
  const value = decimalOf(text)
  if (value === undefined) throw new InvalidArgumentError('It must be a number such as 20, 0.5 or 400_000.')
  return value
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

function whole(what: string, max: number, withUnit?: (text: string) => number | undefined): (text: string) => number {
  return (text) => {
    // `1.000` means a thousand in many countries.
    const value = withUnit?.(text) ?? (text.includes('.') ? undefined : parseNumber(text))
    if (value !== undefined && Number.isInteger(value) && value >= 0 && value <= max) return value
    throw new InvalidArgumentError(`It must be ${what}.`)
  }
}
