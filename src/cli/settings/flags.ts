/** Converts command-line flags into a layer of node settings. */

import { DEFAULT_DATA } from './data-folder.ts'
import type { Layer } from './layers.ts'

/** The flags of a command that starts a node. */
export interface NodeFlags {
  listen?: string[]
  announce?: string[]
  http?: string
  bootstrap?: string[]
  createMesh?: boolean
  join?: string
  /** False for `--no-data`. */
  data?: string | false
  name?: string
  region?: string
  zone?: string
  /** False for `--no-agents`. */
  agents?: string | false
  voter?: string[]
  expectVoters?: string
  debug?: boolean
  logLevel?: string
}

/** Flags whose names differ from their settings. */
const NAMES: Record<string, string> = {
  dataDir: '--data',
  createMesh: '--create-mesh',
  'transports.http2.listen': '--http',
  logLevel: '--log-level',
  'controlPlane.voters': '--voter',
  'controlPlane.expect': '--expect-voters'
}

/** Flags that unset a setting. */
const NEGATIONS: Record<string, string> = { dataDir: '--no-data', agents: '--no-agents' }

export function flagLayer(flags: NodeFlags): Layer {
  const { listen, announce, bootstrap, data, name, region, zone, agents, voter, debug, logLevel } = flags
  const given = {
    listen,
    announce,
    createMesh: flags.createMesh,
    join: flags.join,
    dataDir: data,
    name,
    region,
    zone,
    agents,
    debug,
    logLevel,
    'controlPlane.voters': voter,
    'controlPlane.expect': flags.expectVoters
  }
  const settings = new Map<string, unknown>(Object.entries(given).filter(([, value]) => value !== undefined))
  const negated = Object.keys(NEGATIONS).filter((key) => settings.get(key) === false)
  // The key stays in the layer, so that it overrides a variable, the file or the default.
  for (const key of negated) settings.set(key, undefined)
  if (bootstrap !== undefined) settings.set('bootstrap', addressesOrFile(bootstrap))
  if (flags.http !== undefined) settings.set('transports.http2.listen', flags.http)
  return { settings, source: (key) => (negated.includes(key) ? NEGATIONS : NAMES)[key] ?? `--${key}` }
}

/** Unlike the library, the CLI has a default data folder, so that other commands can find the node. */
export const commandDefaults: Layer = {
  settings: new Map([['dataDir', DEFAULT_DATA]]),
  source: () => 'default'
}

/** Unwraps a single value, which the configuration accepts as either an address or a file path. */
function addressesOrFile(values: string[]): string | string[] {
  return values.length === 1 ? values[0]! : values
}
