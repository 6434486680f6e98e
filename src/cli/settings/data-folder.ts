/** Finds the data folder for commands other than `phoenix start`, with the same precedence. */

import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import type { Cli } from '../cli.ts'
import { configPathOf, readConfigFile } from './document.ts'

export const DEFAULT_DATA = './data'

/** An empty PHOENIX_DATA counts as unset. Throws `ERR_CONFIG` if the configuration file is needed and invalid. */
export async function dataOf({ env }: Cli, flags: { data?: string }): Promise<string> {
  const given = flags.data ?? (env.PHOENIX_DATA?.replace(/\r$/, '') || undefined)
  if (given !== undefined) return expandHome(given)
  const file = await readConfigFile(configPathOf(env))
  const configured = file?.tree.dataDir
  if (typeof configured === 'number') return String((file!.document.get('dataDir', true) as { source: string }).source)
  return typeof configured === 'string' && configured !== '' ? expandHome(configured) : DEFAULT_DATA
}

/** No shell expands `~` in a file or in an MCP client's arguments. An existing folder of that name keeps its data. */
export function expandHome(path: string): string {
  return /^~[/\\]/.test(path) && !existsSync(path) ? homedir() + path.slice(1) : path
}
