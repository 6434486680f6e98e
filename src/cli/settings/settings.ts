import { environmentLayer } from './environment.ts'
import { fileLayer } from './file.ts'
import { commandDefaults, flagLayer, type NodeFlags } from './flags.ts'
import { resolveLayers, type Settings } from './layers.ts'

/** Reads a node's settings. Precedence: flags, environment, file, defaults. `unknown` lists unrecognised variables. */
export async function readSettings(
  flags: NodeFlags & { config?: string },
  env: NodeJS.ProcessEnv
): Promise<Settings & { unknown: string[] }> {
  const environment = environmentLayer(env)
  const file = await fileLayer(flags.config ?? (env.PHOENIX_CONFIG || undefined))
  return { ...resolveLayers([flagLayer(flags), environment, file, commandDefaults]), unknown: environment.unknown }
}
