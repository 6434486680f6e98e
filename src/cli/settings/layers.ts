/** Merges settings from flags, variables and files by precedence, and records the source of each value. */

import { MeshError } from '../../../protocols/errors.ts'
import { splitEntries } from '../../base/comma-list.ts'
import { configProblems, isSecret, type NodeConfig, type NodeOptions, resolveConfig } from '../../node/config/config.ts'
import { node } from '../../node/config/schema.ts'
import { mapValues } from '../../node/config/shape.ts'
import { readSetting } from '../../node/config/values.ts'
import { expandHome } from './data-folder.ts'

/** Settings from one source, keyed by option path: `{ 'limits.messageBytes': 1024 }`. */
export interface Layer {
  settings: ReadonlyMap<string, unknown>
  /** Where the user set the key: `--listen`, `PHOENIX_LISTEN` or `./phoenix.yaml`. */
  source(key: string): string
}

export interface Settings {
  /** The options to pass to `createNode`. */
  options: NodeOptions
  /** The validated options, with defaults. */
  config: NodeConfig
  /** Path of the module with the agents. */
  agents: string | undefined
  /** Each effective value and its source. */
  origins: Map<string, { value: unknown; source: string }>
}

/** Escapes a dot inside one path segment, such as `https://dc2.example:8443`. */
const DOT = '\0'
export const shownKey = (key: string): string => key.replaceAll(DOT, '.')

/** Keys that the CLI accepts in addition to `NodeOptions`. */
const COMMAND_KEYS = ['agents']

/** Lists of peer IDs and subnets, whose strings may hold several items as in a variable. */
const PEER_LISTS = /^(controlPlane\.voters|relay\.peers|security\.connections\.(allow|deny|unlimited))$/

/** A blank value here is validated like any other, so that a secret that failed to expand cannot open the node. */
const ACCESS_CONTROL =
  /^(join$|privateNetwork|authority|relay\.peers|security\.connections\.allow|security\.certificate$)|\.oauth(\.(issuer|audience|claim|scopes|realm))?$|\b(tokens?|cookie|tls|mutual|ca|cert|key|crl)(File)?\b/

/** Templates leave an empty variable, or a key without a value, for a setting that was not given. */
export function isUnset(key: string, value: unknown): boolean {
  // A server may tell an empty variable from a missing one.
  if (value === '' && /^mcp\.servers\.[^.]+\.env\./.test(key)) return false
  return (value === null || value === '') && !ACCESS_CONTROL.test(key)
}

/** Earlier layers take precedence. Throws `ERR_CONFIG` with the key and its source in `details`. */
export function resolveLayers(layers: readonly Layer[]): Settings {
  const given = new Map<string, { value: unknown; source: string }>()
  // A key also overrides its ancestors and descendants in later layers: `overlay: auto` hides `overlay.*`.
  const isSet = (key: string) =>
    given.keys().some((other) => other === key || other.startsWith(`${key}.`) || key.startsWith(`${other}.`))
  for (const { settings, source } of layers) {
    for (const [key, value] of settings) {
      if (!isSet(key)) given.set(key, { value, source: source(key) })
    }
  }
  const agents = agentsPath(given.get('agents'))
  const tree: Record<string, unknown> = Object.create(null)
  for (const [key, { value }] of given) {
    if (!COMMAND_KEYS.includes(key)) setPath(tree, key, PEER_LISTS.test(key) ? splitSetting(value) : value)
  }
  if (typeof tree.dataDir === 'string') tree.dataDir = expandHome(tree.dataDir)
  const options = mapValues(node, tree, readSetting) as NodeOptions
  const config = resolve(options, given)
  const origins = new Map<string, { value: unknown; source: string }>()
  // Show a bootstrap file under `bootstrap`, where the user set it.
  const { bootstrapFile, ...shown } = config
  for (const [key, value] of leaves({ ...shown, bootstrap: bootstrapFile ?? shown.bootstrap, agents })) {
    const hidden = (typeof value === 'string' || (Array.isArray(value) && value.length > 0)) && isSecret(key, value)
    // One setting may become several values: `observability.listen` has a host and a port.
    const origin = given.get(key) ?? (/\.(host|port)$/.test(key) ? given.get(key.replace(/\.\w+$/, '')) : undefined)
    origins.set(shownKey(key), { value: hidden ? '(secret)' : value, source: origin?.source ?? 'default' })
  }
  return { options, config, agents, origins }
}

/** Flattens nested options into dotted paths. Arrays are leaves. */
export function leaves(tree: object, prefix = ''): Map<string, unknown> {
  const found = new Map<string, unknown>()
  for (const [name, value] of Object.entries(tree)) {
    const key = prefix + name.replaceAll('.', DOT)
    const branch = typeof value === 'object' && value !== null && !Array.isArray(value)
    if (branch && Object.keys(value).length > 0) for (const leaf of leaves(value, `${key}.`)) found.set(...leaf)
    else found.set(key, value)
  }
  return found
}

function splitSetting(value: unknown): unknown {
  return typeof value === 'string' || Array.isArray(value) ? splitEntries([value].flat()) : value
}

/** Uses null-prototype objects, so that `__proto__` is an ordinary key. */
function setPath(options: Record<string, unknown>, key: string, value: unknown): void {
  const path = key.split('.').map(shownKey)
  let branch = options
  for (const step of path.slice(0, -1)) {
    if (typeof branch[step] !== 'object' || branch[step] === null) branch[step] = Object.create(null)
    branch = branch[step] as Record<string, unknown>
  }
  branch[path.at(-1)!] = value
}

function resolve(options: NodeOptions, given: Map<string, { source: string }>): NodeConfig {
  try {
    return resolveConfig(options)
  } catch (error) {
    if (!(error instanceof MeshError)) throw error
    const sources = new Map(Array.from(given, ([key, { source }]) => [shownKey(key), source]))
    const sourceOf = (key: string) => sources.get(key.replace(/\[\d+\]$/, ''))
    const lines = configProblems(error).map(({ key, message }) => {
      const source = sourceOf(key)
      return source === undefined ? message : `${message} (from ${source})`
    })
    const key = String(error.details?.key ?? '')
    const details = { key, source: sourceOf(key) }
    throw new MeshError('ERR_CONFIG', lines.join('\n'), { cause: error, details })
  }
}

function agentsPath(given: { value: unknown; source: string } | undefined): string | undefined {
  if (given?.value === undefined) return undefined
  if (typeof given.value === 'string' && given.value !== '') return given.value
  const message = `agents must be the path of a module (from ${given.source})`
  throw new MeshError('ERR_CONFIG', message, { details: { key: 'agents', source: given.source } })
}
