/** Explains a mistyped sub-command. The parser takes it for an argument if its group has a default command. */

import type { Command } from 'commander'
import { nearest } from '../node/config/unknown-keys.ts'

const SYNONYMS = [
  ['show', 'get', 'describe', 'inspect', 'info', 'view', 'status'],
  ['list', 'ls'],
  ['delete', 'drop', 'remove', 'rm', 'purge'],
  ['declare', 'create', 'add'],
  ['resume', 'unpause']
]

/** Returns undefined if `args` name a command. `isClose` means that the message suggests one command. */
export function mistypedCommand(group: Command, args: string[]): { message: string; isClose: boolean } | undefined {
  const names = group.commands.map((command) => command.name())
  if (names.includes(args[0]!)) return mistypedCommand(group.commands[names.indexOf(args[0]!)]!, args.slice(1))
  const word = args.find((arg, i) => !arg.startsWith('-') && !/^--(?!json$)[a-z-]+$/.test(args[i - 1] ?? ''))
  if (word === undefined || names.length === 0 || group.parent === null) return undefined
  if (names.includes(word))
    return group.options.length > 0 ? undefined : { message: `Put "${word}" before the options.`, isClose: true }
  const isLike = (name: string): boolean =>
    SYNONYMS.some((words) => words.includes(word) && words.includes(name)) ||
    `${[...name].sort()}` === `${[...word].sort()}`
  const close = names.find(isLike) ?? nearest(word, names)
  const advice = close === undefined ? `Use one of ${names.join(', ')}.` : `Did you mean "${close}"?`
  return { message: `"${group.name()}" has no command ${JSON.stringify(word)}. ${advice}`, isClose: Boolean(close) }
}
