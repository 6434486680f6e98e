/** Type checks for decoded commands, queries and snapshots. All throw `ERR_MALFORMED`. */

import { MeshError } from '../../../../protocols/errors.ts'

export function malformed(what: string): MeshError {
  return new MeshError('ERR_MALFORMED', what)
}

export type Fields = Readonly<Record<string, unknown>>

export function fieldsOf(command: unknown): Fields {
  if (typeof command === 'object' && command !== null) return command as Fields
  throw malformed('a command or query must be an object')
}

export function textOf(value: unknown, name: string): string {
  if (typeof value === 'string') return value
  throw malformed(`${name} must be a string`)
}

export function integerOf(value: unknown, name: string, min = 0): number {
  if (Number.isSafeInteger(value) && (value as number) >= min) return value as number
  throw malformed(`${name} must be an integer of at least ${min}`)
}

export function listOf(value: unknown, name: string): readonly unknown[] {
  if (Array.isArray(value)) return value
  throw malformed(`${name} must be an array`)
}
