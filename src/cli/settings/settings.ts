/** Merges flags, environment variables and the configuration file into a command's node options. */

import { splitEntries } from '../../base/comma-list.ts'
import type { NodeOptions } from '../../node/config/config.ts'
import { configPathOf } from './document.ts'
import { environmentLayer } from './environment.ts'
import { fileLayer } from './file.ts'
import { commandDefaults, flagLayer, type NodeFlags } from './flags.ts'
import { leaves, resolveLayers, type Settings } from './layers.ts'
import { expandVariables } from './variables.ts'

export interface CommandSettings {
  /** Node options that come from the command's arguments. */
  given?: object
  /** Leaves out the default data folder, and the default file's settings for a single node. */
  ephemeral?: boolean
}

/** Settings that two nodes cannot share. The rest of a file, such as the network key and access rules, suits both. */
const SINGLE_NODE =
  /^(name|dataDir|createMesh|agents|listen|announce|mcp|a2a|transports\.(http2|erlang|datagram)|observability\.(listen|token|tokenFile))(\.|$)/

/**
 * Reads a node's settings. Precedence: flags, environment, file, defaults. `unknown` lists unrecognised variables,
 * and `skipped` the keys of the file that an ephemeral node leaves out.
 */
export async function readSettings(
  flags: NodeFlags & { config?: string },
  env: NodeJS.ProcessEnv,
  { given = {}, ephemeral = false }: CommandSettings = {}
): Promise<Settings & { unknown: string[]; skipped: string[] }> {
  const environment = environmentLayer(env)
  const path = configPathOf(env, flags.config)
  const { settings, source } = await fileLayer(path)
  // A listener that the user asks for keeps the file's credentials.
  const listeners = [...flagLayer(flags).settings.keys(), ...environment.settings.keys()].flatMap(
    (key) => /^(transports\.\w+|observability(?=\.listen))\./.exec(key)?.[0] ?? []
  )
  const isSkipped = (key: string) => SINGLE_NODE.test(key) && !listeners.some((prefix) => key.startsWith(prefix))
  const skipped = ephemeral && path === undefined ? [...settings.keys()].filter(isSkipped) : []
  const file = { settings: new Map([...settings].filter(([key]) => !skipped.includes(key))), source }
  const command = { settings: leaves(given), source: () => 'the command line' }
  const layers = [
    command,
    flagLayer(flags),
    environment,
    expandVariables(file, env),
    ...(ephemeral ? [] : [commandDefaults])
  ]
  return {
    ...resolveLayers(layers),
    unknown: environment.unknown,
    skipped: [...new Set(skipped.map((key) => SINGLE_NODE.exec(key)![1]!))]
  }
}

/** The settings that a command's temporary node must share with the mesh. */
const JOINING = /^(privateNetwork|security\.certificate(\..+)?|transports\.quic|limits\.messageBytes)$/

/** The options with which a command joins through `bootstrap`. A QUIC address enables QUIC. */
export async function readJoinOptions(bootstrap: string[], env: NodeJS.ProcessEnv): Promise<NodeOptions> {
  const shared = [environmentLayer(env), await fileLayer(configPathOf(env))].map(({ settings, source }) => ({
    settings: new Map([...settings].filter(([key]) => JOINING.test(key))),
    source
  }))
  const { options } = resolveLayers([flagLayer({ bootstrap }), ...shared])
  const needsQuic =
    options.privateNetwork === undefined && splitEntries(bootstrap).every((address) => address.includes('/quic-v1'))
  return needsQuic ? { ...options, transports: { quic: true } } : options
}
