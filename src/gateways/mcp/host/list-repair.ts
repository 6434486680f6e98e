/** Repairs the entries of a hosted server's lists, because a client rejects a whole list for one invalid entry. */

import { specTypeSchemas, type Tool } from '@modelcontextprotocol/client'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import { MAX_DEPTH } from '../../../../protocols/discovery/constants.ts'
import { isJsonObject } from '../../json-values.ts'
import { LIST_FIELDS, type ListMethod } from '../conventions.ts'
import { withObjectProperties } from '../output-schemas.ts'

const MAX_REPAIR_ROUNDS = 4
/** A description nests a tool's fields a few levels deeper. */
const MAX_ENTRY_DEPTH = MAX_DEPTH - 4

type Entry = Record<string, unknown>

export interface Repaired<T> {
  /** Undefined if the entry must be left out. */
  readonly entry: T | undefined
  readonly changes: readonly string[]
}

/** Removes optional fields that are invalid, such as `null`, and keeps unknown ones. */
export function repairEntry(method: ListMethod, given: unknown): Repaired<Entry> {
  const { key, type } = LIST_FIELDS[method]
  if (!isJsonObject(given) || typeof given[key] !== 'string') return { entry: undefined, changes: [`it has no ${key}`] }
  const changes = new Set<string>()
  const entry = wellFormed(given, MAX_ENTRY_DEPTH, changes) as Entry
  // A server must get its own name or URI back.
  entry[key] = given[key]
  if (typeof entry.name !== 'string') {
    entry.name = entry[key]
    changes.add(`its ${key} is used as its name`)
  }
  if (method === 'tools/list') repairInput(entry, changes)
  for (let round = 0; round < MAX_REPAIR_ROUNDS; round++) {
    const { issues } = specTypeSchemas[type]['~standard'].validate(entry) as StandardSchemaV1.Result<unknown>
    if (issues === undefined) return { entry, changes: [...changes] }
    for (const { path = [] } of issues.toReversed()) {
      const keys = path.map((step) => String(typeof step === 'object' ? step.key : step))
      if (remove(entry, keys)) changes.add(`the invalid field ${keys.join('.')} is omitted`)
    }
  }
  return { entry: undefined, changes: [...changes, 'it is not valid'] }
}

export function repairTool(given: unknown): Repaired<Tool> {
  return repairEntry('tools/list', given) as Repaired<Tool>
}

function repairInput(tool: Entry, changes: Set<string>): void {
  const given = isJsonObject(tool.inputSchema) ? tool.inputSchema : {}
  const schema = withObjectProperties({ ...given, type: 'object' })
  if (JSON.stringify(schema) === JSON.stringify(tool.inputSchema)) return
  tool.inputSchema = schema
  changes.add('its input schema is rewritten as an object schema that clients accept')
}

/** Copies a value. Clients in other languages refuse half of a surrogate pair, and very deep nesting. */
function wellFormed(value: unknown, depth: number, changes: Set<string>): unknown {
  if (typeof value === 'string') {
    if (!value.isWellFormed()) changes.add('half of a surrogate pair is replaced')
    return value.toWellFormed()
  }
  if (typeof value !== 'object' || value === null) return value
  if (depth === 0) {
    changes.add(`values below ${MAX_ENTRY_DEPTH} levels are omitted`)
    return Array.isArray(value) ? [] : {}
  }
  if (Array.isArray(value)) return value.map((item) => wellFormed(item, depth - 1, changes))
  return Object.fromEntries(
    Object.entries(value).map(([key, item]) => [key.toWellFormed(), wellFormed(item, depth - 1, changes)])
  )
}

/** Removes the value at a path. If it is missing, its parent lacks a required field and is removed instead. */
function remove(parent: unknown, [key, ...rest]: readonly string[]): boolean {
  if (key === undefined || typeof parent !== 'object' || parent === null || !Object.hasOwn(parent, key)) return false
  if (remove((parent as Entry)[key], rest)) return true
  if (Array.isArray(parent)) parent.splice(Number(key), 1)
  else delete (parent as Entry)[key]
  return true
}
