/** Reads node settings from `PHOENIX_*` environment variables. */

import { trimList } from '../../base/comma-list.ts'
import { parseBoolean, parseNumber } from '../../base/units.ts'
import { isSecret } from '../../node/config/config.ts'
import { node } from '../../node/config/schema.ts'
import { settingsIn } from '../../node/config/shape.ts'
import { isUnset, type Layer } from './layers.ts'

/** Short names that replace the derived ones. */
const SHORT: Record<string, string> = { dataDir: 'PHOENIX_DATA', 'security.passphrase': 'PHOENIX_PASSPHRASE' }
/** Known variables that are not node settings. */
const OTHERS = ['PHOENIX_CONFIG']
/** Types that cannot be derived from the schema. */
const KINDS = [
  ['bootstrap', 'array'],
  ['agents', 'string'],
  ['transports.http2.oauth.audience', 'array']
] as const

interface Setting {
  readonly key: string
  /** The schema's type name. */
  readonly kind: string | undefined
}

/** `PHOENIX_LIMITS_MESSAGE_BYTES` for `limits.messageBytes`. */
function variableOf(key: string): string {
  const snake = key.replaceAll('.', '_').replace(/[A-Z]/g, (capital) => `_${capital}`)
  return SHORT[key] ?? `PHOENIX_${snake.toUpperCase()}`
}

function variables(): Map<string, Setting> {
  const kinds = new Map<string, string | undefined>([
    ...Array.from(settingsIn(node), ([key, { type }]) => [key, type] as const),
    ...KINDS
  ])
  // Records with user-chosen keys, such as peers, can only be set in the file.
  const settable = [...kinds].filter(([, kind]) => kind !== 'record')
  return new Map(settable.map(([key, kind]) => [variableOf(key), { key, kind }]))
}

/**
 * Lists are comma-separated. `unknown` holds the `PHOENIX_*` variables that match no setting. They may belong to
 * another program, so they cause only a warning.
 */
export function environmentLayer(env: NodeJS.ProcessEnv): Layer & { unknown: string[] } {
  const known = variables()
  const settings = new Map<string, unknown>()
  const unknown: string[] = []
  for (const [variable, text = ''] of Object.entries(env)) {
    const setting = known.get(variable)
    // An empty PHOENIX_LISTEN is the way to run without a listener.
    if (setting !== undefined && setting.key !== 'listen' && isUnset(setting.key, text.trim())) continue
    if (setting !== undefined) settings.set(setting.key, settingOf(setting, text))
    else if (variable.startsWith('PHOENIX_') && !OTHERS.includes(variable)) unknown.push(variable)
  }
  return { settings, source: variableOf, unknown }
}

/** A value that does not parse stays a string, so that validation rejects it and names the key. */
function settingOf({ key, kind }: Setting, text: string): unknown {
  if (kind === 'array') return listOf(key, text)
  // An env file with Windows line endings leaves a carriage return. Secrets are used exactly as given.
  if (kind === 'string') return isSecret(key, text) ? text : text.replace(/\r$/, '')
  return parseNumber(text) ?? parseBoolean(text) ?? text.trim()
}

function listOf(key: string, text: string): unknown {
  if (text.trim() === '[]') return []
  const values = text
    .split(',')
    .map((value) => value.trim())
    .filter((value) => value !== '')
  // The schema tells a list of addresses from the path of a file, which may have a comma.
  return key === 'bootstrap' && values.length > 0 ? trimList(text) : values
}
