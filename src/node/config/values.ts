/**
 * Converts values to the types that the schema expects. A value that cannot be converted is left for validation to
 * reject.
 */

import { parseBoolean, parseDuration, parseNumber, parseSize } from '../../base/units.ts'
import type { Shape } from './shape.ts'

const UNITS = [
  { name: /\bof (milliseconds|ms)\b/, parse: parseDuration, example: '30s or 2h' },
  { name: /\bof bytes\b/, parse: parseSize, example: '16MiB or 1GB' }
]

/** A numeric option declares its unit in its rule: "must be a whole number of bytes". */
export function unitOf({ type, message }: Shape): (typeof UNITS)[number] | undefined {
  return type === 'number' ? UNITS.find(({ name }) => name.test(String(message))) : undefined
}

/** Converts a duration or size with a unit to a number. */
export function readUnit(value: unknown, shape: Shape): unknown {
  return (typeof value === 'string' ? unitOf(shape)?.parse(value) : undefined) ?? value
}

/** For files and variables, where quoting and spelling vary: `"5000"`, `TRUE`, `1`, or one item for a list. */
export function readSetting(value: unknown, { type, options }: Shape): unknown {
  if (typeof value !== 'string' && typeof value !== 'number') return value
  const text = String(value)
  switch (type) {
    case 'boolean':
      return parseBoolean(text) ?? value
    case 'number':
      return parseNumber(text) ?? value
    case 'picklist':
      return options?.find((option) => String(option).toLowerCase() === text.trim().toLowerCase()) ?? value
    case 'array':
      return [value]
    default:
      return value
  }
}
