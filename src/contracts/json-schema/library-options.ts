/**
 * The options that make zod, valibot and arktype export what their validators accept. Without them, the libraries fail
 * on a `Date` or describe it as any value, and export some rules that they do not enforce.
 */

import { toJson } from '../../../protocols/envelope/json.ts'
import type { JsonSchema } from '../types.ts'
import { OPTIONAL, type Tag, taggedForm, tagOfClass } from './tagged-forms.ts'

type Draft = Record<string | symbol, unknown>

export interface ExportSettings {
  /** Whether to export the validator's input or its result. */
  readonly side: 'input' | 'output'
  /** A schema that is used to refuse data must admit all that the validator does. Others name the intended type. */
  readonly isEnforced: boolean
}

/** Both zod and valibot use these names for their types. */
const TAGS = new Map<unknown, Tag>([
  ['date', '$date'],
  ['bigint', '$bigint'],
  ['map', '$map'],
  ['set', '$set'],
  ['nan', '$number']
])
const ONLY_UNDEFINED = { [OPTIONAL]: true, ...taggedForm('$undefined') }
/** A JSON Schema pattern has no flags, and matches less without these. */
const WIDENING_FLAGS = /[imsv]/
/** Holds the rules that applied before valibot changed the value. Later rules say nothing about the input. */
const BEFORE_CHANGE = Symbol()
/** Text that `trim()` changes. The rules after it still apply to all other text. */
const UNTRIMMED = { pattern: '^\\s|\\s$' }

export function libraryOptionsOf(vendor: string, settings: ExportSettings): Record<string, unknown> {
  if (vendor === 'zod') return zodOptions(settings)
  if (vendor === 'valibot') return valibotOptions(settings)
  return vendor === 'arktype' ? ARKTYPE_OPTIONS : {}
}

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

function zodOptions(settings: ExportSettings): Record<string, unknown> {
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

function correctZod({ _zod: { def, bag } }: ZodSchema, json: Draft, { side, isEnforced }: ExportSettings): void {
  const isBigint = def.type === 'literal' && def.values?.every((value) => typeof value === 'bigint')
  const tag = isBigint ? '$bigint' : (TAGS.get(def.type) ?? tagOfClass(bag.Class))
  const coerces = def.coerce === true && side === 'input'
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
  if (isEnforced && side === 'input' && changes.length > 0) {
    const onlyTrims = changes.every(({ tx }) => tx === undefined || String(tx).endsWith('.trim()'))
    replace(json, {
      type: def.type === 'number' ? 'number' : json.type,
      ...(onlyTrims && { if: UNTRIMMED, else: { ...json } })
    })
  }
  if (isEnforced && coerces) replace(json, coerced(def.type, tag === undefined ? { ...json } : taggedForm(tag)))
  else if (tag !== undefined) {
    replace(json, coerces ? { anyOf: [{ type: 'string' }, { type: 'number' }, taggedForm(tag)] } : taggedForm(tag))
  } else if (isEnforced && acceptsMore(def, side)) replace(json, {})
  else if (def.type === 'undefined' || def.type === 'void') replace(json, ONLY_UNDEFINED)
  else if (def.type === 'nonoptional') delete json[OPTIONAL]
  else if (['optional', 'default', 'prefault'].includes(def.type)) json[OPTIONAL] = true
  // Zod strips unknown keys, but a reply is sent as the handler returned it.
  else if (def.type === 'object' && def.catchall === undefined) delete json.additionalProperties
  if (def.type === 'default' && 'default' in json) setDefault(json, def.defaultValue)
}

/** Whether a schema accepts values that its export lacks, in a way that JSON Schema cannot describe. */
function acceptsMore({ type, mode, values, in: first, left, right }: ZodSchema['_zod']['def'], side: string): boolean {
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

interface ValibotItem {
  readonly kind: string
  readonly type: string
  readonly class?: unknown
  readonly literal?: unknown
  readonly requirement?: { flags?: string }
  readonly entries?: Record<string, unknown>
}

/** The transformations that keep the type of their input. */
const KEEPS_TYPE = /^(?:trim|to_(?:lower|upper|min|max)_|normalize|brand|flavor|readonly|(?:filter|sort)_items)/

const isFallback = (schema: unknown): boolean => 'fallback' in Object(schema) && '~run' in Object(schema)

function valibotOptions({ side, isEnforced }: ExportSettings): Record<string, unknown> {
  return {
    errorMode: 'ignore',
    overrideSchema({ valibotSchema, jsonSchema }: { valibotSchema: ValibotItem; jsonSchema: Draft }): JsonSchema {
      const { type, literal } = valibotSchema
      const tag = TAGS.get(typeof literal === 'bigint' ? 'bigint' : type) ?? tagOfClass(valibotSchema.class)
      // This hook is not called for a pipe, so only its parent can see that it has a fallback.
      if (isEnforced && [valibotSchema, ...Object.values(valibotSchema).flat()].some(isFallback)) return {}
      for (const [key, entry] of Object.entries(valibotSchema.entries ?? {}))
        if (isEnforced && isFallback(entry)) Object.assign(jsonSchema.properties ?? {}, { [key]: {} })
      if (tag !== undefined) return taggedForm(tag)
      if (type === 'undefined' || type === 'void') return ONLY_UNDEFINED
      if ('default' in jsonSchema) setDefault(jsonSchema, jsonSchema.default)
      if (['optional', 'nullish', 'undefinedable'].includes(type)) jsonSchema[OPTIONAL] = true
      // Later actions see the default in place of null, and an object without its unknown keys.
      if (isEnforced && side === 'input' && ('default' in jsonSchema || type === 'object'))
        jsonSchema[BEFORE_CHANGE] = { ...jsonSchema }
      return jsonSchema
    },
    overrideAction({ valibotAction, jsonSchema }: { valibotAction: ValibotItem; jsonSchema: Draft }): JsonSchema {
      const { kind, type, requirement } = valibotAction
      if (side === 'output' && kind === 'transformation' && !KEEPS_TYPE.test(type)) replace(jsonSchema, {})
      if (WIDENING_FLAGS.test(requirement?.flags ?? '')) delete jsonSchema.pattern
      // The formats of JSON Schema require a time zone, and a day that the month has.
      if ((isEnforced ? /^iso_/ : /^iso_(?:date_time|time(?!stamp))/).test(type)) delete jsonSchema.format
      if (isEnforced && side === 'input' && kind !== 'metadata') skipRulesAfterChange(valibotAction, jsonSchema)
      return jsonSchema
    }
  }
}

/** Call after each action of a pipe. While only `trim` has changed the value, later rules move to `else`. */
function skipRulesAfterChange({ kind, type }: ValibotItem, json: Draft): void {
  const before = json[BEFORE_CHANGE] as Draft | undefined
  const { if: _, else: later, ...rules } = json
  if (kind === 'transformation' && !/^(?:brand|flavor|readonly)$/.test(type))
    json[BEFORE_CHANGE] = { ...json, ...(type === 'trim' && before === undefined && { if: UNTRIMMED }) }
  else if (before?.if && !before.else) replace(json, { ...before, else: { ...Object(later), ...rules } })
  else if (before !== undefined) replace(json, before)
}

const formOr = (tag: Tag | undefined, base: JsonSchema): JsonSchema => (tag === undefined ? base : taggedForm(tag))

interface ArktypeFallback {
  readonly base: JsonSchema
  readonly proto?: unknown
  readonly domain?: string
  readonly unit?: unknown
}

const ARKTYPE_OPTIONS = {
  fallback: {
    date: () => taggedForm('$date'),
    proto: ({ base, proto }: ArktypeFallback) => formOr(tagOfClass(proto), base),
    domain: ({ base, domain }: ArktypeFallback) => formOr(TAGS.get(domain), base),
    unit: ({ base, unit }: ArktypeFallback) =>
      unit === undefined ? { ...ONLY_UNDEFINED } : formOr(TAGS.get(typeof unit), base)
  }
}

/** Replaces the rules of a schema, and keeps its name and description. */
function replace(json: Draft, rules: JsonSchema): void {
  for (const key of Object.keys(json)) if (!['id', 'title', 'description'].includes(key)) delete json[key]
  Object.assign(json, rules)
}

function setDefault(json: Draft, value: unknown): void {
  try {
    json.default = toJson(value).value
  } catch {
    delete json.default
  }
}
