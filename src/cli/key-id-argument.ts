/** Lets a command take a key id as its first argument. Key ids are base64url, so one in 64 starts with a hyphen. */

import { Argument } from 'commander'

const COMMANDS = [
  ['keys', 'revoke'],
  ['auth', 'check']
] as const
const HYPHEN_KEY_ID = /^-[\w-]{20}[AQgw]$/
/** An option of these commands whose value is the next argument. */
const OPTION_WITH_VALUE = /^--(?!json$)[a-z-]+$/
/** No argument of a process can contain this character. */
const ESCAPE = '\0'

/** Keeps the parser from reading the key id as an option. `keyIdArgument` restores it. */
export function escapeKeyId(args: string[]): string[] {
  const command = COMMANDS.find(([group, name]) => args[0] === group && args.includes(name))
  if (command === undefined) return args
  for (let i = args.indexOf(command[1]) + 1; i < args.length; i++) {
    const arg = args[i]!
    if (HYPHEN_KEY_ID.test(arg)) return args.toSpliced(i, 1, ESCAPE + arg)
    if (arg === '--' || !arg.startsWith('-')) break
    if (OPTION_WITH_VALUE.test(arg)) i++
  }
  return args
}

export function keyIdArgument(name: string, description?: string): Argument {
  return new Argument(name, description).argParser((value: string) => value.replace(ESCAPE, ''))
}
