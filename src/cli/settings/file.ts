/** Converts the configuration file into a layer of node settings. */

import { propertyOf } from '../../../protocols/errors.ts'
import { node } from '../../node/config/schema.ts'
import { mapValues } from '../../node/config/shape.ts'
import { type ConfigFile, DEFAULT_FILE, invalidFile, readConfigFile } from './document.ts'
import { isUnset, type Layer, leaves } from './layers.ts'

/** Only the default file may be missing. Throws `ERR_CONFIG` naming the file. */
export async function fileLayer(asked: string | undefined): Promise<Layer> {
  const path = asked ?? DEFAULT_FILE
  const file = await readConfigFile(asked)
  return { settings: file === undefined ? new Map() : settingsOf(path, file), source: () => path }
}

function settingsOf(path: string, file: ConfigFile): Map<string, unknown> {
  const settings = new Map<string, unknown>()
  for (const name of Object.keys(file.tree)) {
    for (const [key, value] of leaves(branchOf(name, file))) {
      if (isUnset(key, value)) continue
      if (settings.has(key)) throw invalidFile(path, `sets ${key} twice`)
      settings.set(key, value)
    }
  }
  return settings
}

/**
 * The options under one top-level key, which may be dotted as in the documentation. Where the schema wants text, a
 * number keeps its spelling: `zone: 01`, or `3000` among a server's arguments.
 */
function branchOf(name: string, { tree, document }: ConfigFile): object {
  const steps = name === 'mcpServers' ? ['mcp', 'servers'] : name.split('.')
  const branch = steps.reduceRight((inner, step) => ({ [step]: inner }), tree[name])
  return mapValues(node, branch, (value, { type }, path) => {
    // Elsewhere, `false` is an attempt to turn an option off, and must not become a name or a path.
    const isLiteral = typeof value === 'number' || (typeof value === 'boolean' && path[0] === 'mcp')
    if (type !== 'string' || !isLiteral) return value
    return propertyOf(document.getIn([name, ...path.slice(steps.length)], true), 'source') ?? value
  }) as object
}
