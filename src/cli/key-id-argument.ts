/** Lets a command take a key id as an argument. Key ids are base64url, so one in 64 starts with a hyphen. */

import { Argument } from 'commander'

const COMMANDS = ['keys revoke', 'auth check']
const LOOKS_LIKE_OPTION = /^-[\w-]{20}[AQgw]$/
/** No argument of a process can contain this character. */
const ESCAPE = '\0'

/** Keeps the parser from reading a key id as an option. `keyIdArgument` restores it. */
export function escapeKeyIds(args: readonly string[]): string[] {
  const takesKeyId = COMMANDS.some((command) => ` ${args.join(' ')} `.includes(` ${command} `))
  return args.map((arg) => (takesKeyId && LOOKS_LIKE_OPTION.test(arg) ? ESCAPE + arg : arg))
}

export function keyIdArgument(name: string, description?: string): Argument {
  return new Argument(name, description).argParser((value: string) => value.replace(ESCAPE, ''))
}
