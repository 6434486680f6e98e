/** Expands `${NAME}` in the file's maps. They hold secrets, and no `PHOENIX_*` variable can set them. */

import { MeshError } from '../../../protocols/errors.ts'
import { parseBoolean } from '../../base/units.ts'
import { type Layer, shownKey } from './layers.ts'

const MAP_ENTRY = /^(mcp\.servers|a2a\.agents|transports\.http2\.(tokens|peers))\.[^.]+/
/** `${NAME}`, `${env:NAME}` and `${NAME:-default}` are the forms of MCP clients' files. `$${` is a literal `${`. */
const REFERENCE = /\$\$\{|\$\{(?:env:)?([A-Za-z_]\w*)(?::-([^}]*))?\}/g

/** Throws `ERR_CONFIG` for a variable that is not set, because its name must never serve as a secret. */
export function expandVariables({ settings, source }: Layer, env: NodeJS.ProcessEnv): Layer {
  const expand = (key: string, value: unknown): unknown => {
    if (Array.isArray(value)) return value.map((item) => expand(key, item))
    if (typeof value !== 'string') return value
    return value.replace(REFERENCE, (_, name?: string, fallback?: string) => {
      if (name === undefined) return '${'
      const text = env[name] || (fallback ?? env[name])
      if (typeof text === 'string') return text
      const details = { key: shownKey(key), source: source(key) }
      const problem = `${details.key} needs the variable ${name}, which is not set (from ${details.source})`
      throw new MeshError('ERR_CONFIG', `${problem}. Set it, or write $\${ for a literal \${.`, { details })
    })
  }
  const expanded = new Map(settings)
  for (const [key, value] of settings) {
    const entry = MAP_ENTRY.exec(key)?.[0]
    if (entry === undefined || parseBoolean(String(settings.get(`${entry}.disabled`)))) continue
    expanded.set(key, expand(key, value))
  }
  return { settings: expanded, source }
}
