/** Merges flags, environment variables and the configuration file into a command's node options. */

import { environmentLayer } from './environment.ts'
import { fileLayer } from './file.ts'
import { commandDefaults, flagLayer, type NodeFlags } from './flags.ts'
import { leaves, resolveLayers, type Settings } from './layers.ts'

export interface CommandSettings {
  /** Node options that come from the command's arguments. */
  given?: object
  /** Leaves out the default data folder. */
  ephemeral?: boolean
}

/** Reads a node's settings. Precedence: flags, environment, file, defaults. `unknown` lists unrecognised variables. */
export async function readSettings(
  flags: NodeFlags & { config?: string },
  env: NodeJS.ProcessEnv,
  { given = {}, ephemeral = false }: CommandSettings = {}
): Promise<Settings & { unknown: string[] }> {
  const environment = environmentLayer(env)
  const file = await fileLayer(flags.config ?? (env.PHOENIX_CONFIG || undefined))
  const command = { settings: leaves(given), source: () => 'the command line' }
  const layers = [command, flagLayer(flags), environment, file, ...(ephemeral ? [] : [commandDefaults])]
  return { ...resolveLayers(layers), unknown: environment.unknown }
}
