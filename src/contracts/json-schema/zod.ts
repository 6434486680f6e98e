/** Corrects zod's export through its `override` hook, which is called for each subschema. */

import type { JsonSchema } from '../types.ts'
import {
  type Draft,
  type ExportSettings,
  ONLY_UNDEFINED,
  replace,
  setDefault,
  TAGS,
  UNTRIMMED,
  WIDENING_FLAGS
} from './corrections.ts'
import { OPTIONAL, taggedForm, tagOfClass } from './tagged-forms.ts'

interface ZodSchema {
  readonly _zod: {
    readonly def: {
      type: string
      coerce?: boolean
      catchall?: unknown
      values?: unknown[]
      defaultValue?: unknown
      pattern?: RegExp
      check?: string
      format?: string
      position?: number
      mode?: string
      tx?: unknown
      checks?: ZodSchema[]
    } & Partial<Record<'in' | 'left' | 'right', ZodSchema>>
    readonly bag: { Class?: unknown }
  }
}

interface ZodRegistry {
  get(schema: object): { id?: string } | undefined
}

export function zodOptions(settings: ExportSettings): Record<string, unknown> {
  const registry = (globalThis as { __zod_globalRegistry?: ZodRegistry }).__zod_globalRegistry
  return {
    unrepresentable: 'any',
    ...(registry && { metadata: withUniqueIds(registry) }),
    override: ({ zodSchema, jsonSchema }: { zodSchema: ZodSchema; jsonSchema: Draft }) =>
      correctZod(zodSchema, jsonSchema, settings)
  }
}

/** Zod refuses to export two schemas with one id. This view of its registry numbers the later ones. */
function withUniqueIds(registry: ZodRegistry): ZodRegistry {
  const owners = new Map<string, object>()
  return {
    get(schema) {
      const metadata = registry.get(schema)
      if (metadata?.id === undefined) return metadata
      let { id } = metadata
      for (let n = 2; (owners.get(id) ?? schema) !== schema; n++) id = `${metadata.id}${n}`
      owners.set(id, schema)
      return { ...metadata, id }
    }
  }
}

type Definition = ZodSchema['_zod']['def']

function correctZod(schema: ZodSchema, json: Draft, settings: ExportSettings): void {
  const { def } = schema._zod
  correctChecks(def, json, settings)
  correctType(schema, json, settings)
  if (def.type === 'default' && 'default' in json) setDefault(json, def.defaultValue)
}

/** Removes the exported rules that are stricter than the checks that zod runs. */
function correctChecks(def: Definition, json: Draft, { side, isEnforced }: ExportSettings): void {
  const checks = [def, ...(def.checks ?? []).map(({ _zod }) => _zod.def)]
  // A check with a position has a pattern that stops at a line break.
  if (checks.some(({ pattern, position }) => WIDENING_FLAGS.test(pattern?.flags ?? '') || position !== undefined)) {
    delete json.pattern
    delete json.allOf
  }
  // A format from `meta()` is only a description.
  if (isEnforced && def.type === 'string' && !checks.some(({ format }) => format)) delete json.format
  // Checks after `trim()` and the like see another value than the input. A URL is trimmed too.
  const last = checks.findLastIndex(({ check }) => check !== 'overwrite' && check !== 'custom')
  const changes = checks.slice(0, last).filter(({ check, format }) => check === 'overwrite' || format === 'url')
  if (!isEnforced || side !== 'input' || changes.length === 0) return
  const onlyTrims = changes.every(({ tx }) => tx === undefined || String(tx).endsWith('.trim()'))
  const type = def.type === 'number' ? 'number' : json.type
  replace(json, { type, ...(onlyTrims && { if: UNTRIMMED, else: { ...json } }) })
}

/** Describes coercion, the types that JSON lacks, and `undefined`. The first case that applies decides. */
function correctType({ _zod: { def, bag } }: ZodSchema, json: Draft, { side, isEnforced }: ExportSettings): void {
  const isBigint = def.type === 'literal' && def.values?.every((value) => typeof value === 'bigint')
  const tag = isBigint ? '$bigint' : (TAGS.get(def.type) ?? tagOfClass(bag.Class))
  const coerces = def.coerce === true && side === 'input'
  if (isEnforced && coerces) replace(json, coerced(def.type, tag === undefined ? { ...json } : taggedForm(tag)))
  else if (tag !== undefined) {
    replace(json, coerces ? { anyOf: [{ type: 'string' }, { type: 'number' }, taggedForm(tag)] } : taggedForm(tag))
  } else if (isEnforced && acceptsMore(def, side)) replace(json, {})
  else if (def.type === 'undefined' || def.type === 'void') replace(json, ONLY_UNDEFINED)
  else if (def.type === 'nonoptional') delete json[OPTIONAL]
  else if (['optional', 'default', 'prefault'].includes(def.type)) json[OPTIONAL] = true
  // Zod strips unknown keys, but a reply is sent as the handler returned it.
  else if (def.type === 'object' && def.catchall === undefined) delete json.additionalProperties
}

/** Whether a schema accepts values that its export lacks, in a way that JSON Schema cannot describe. */
function acceptsMore({ type, mode, values, in: first, left, right }: Definition, side: string): boolean {
  if (type === 'literal')
    return values!.some((it) => it !== null && !Number.isFinite(it) && !/^(?:string|boolean)$/.test(typeof it))
  // An intersection accepts a key that only one side knows.
  if (type === 'intersection')
    return [left, right].some((it) => it!._zod.def.catchall || it!._zod.def.type === 'record')
  return (
    /^(?:catch|success)$/.test(type) || mode === 'loose' || (side === 'input' && first?._zod.def.type === 'transform')
  )
}

/** The rules apply to a value that needs no coercion. Text for a number or a date needs a digit, unless it is blank. */
function coerced(type: string, rules: JsonSchema): JsonSchema {
  const others = type === 'string' || type === 'boolean' ? { [OPTIONAL]: true } : { pattern: '\\d|^\\s*$' }
  return { ...others, if: { not: { type: TAGS.has(type) ? 'object' : type } }, else: rules }
}
