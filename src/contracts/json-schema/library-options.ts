/**
 * The options that make zod, valibot and arktype export what their validators accept. Without them, the libraries fail
 * on a `Date` or describe it as any value, and export some rules that they do not enforce.
 */

import { toJson } from '../../../protocols/envelope/json.ts'
import type { JsonSchema } from '../types.ts'
import { OPTIONAL, type Tag, taggedForm, tagOfClass } from './tagged-forms.ts'

type Draft = Record<string, unknown>

export interface ExportSettings {
  /** Whether to export the validator's input or its result. */
  readonly side: 'input' | 'output'
  /** A reply's schema must admit all that the validator does. An input's schema may name only the intended type. */
  readonly isReply: boolean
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
const WIDENING_FLAGS = /[ims]/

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
      checks?: ZodSchema[]
    }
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

function correctZod({ _zod: { def, bag } }: ZodSchema, json: Draft, { side, isReply }: ExportSettings): void {
  const isBigint = def.type === 'literal' && def.values?.every((value) => typeof value === 'bigint')
  const tag = isBigint ? '$bigint' : (TAGS.get(def.type) ?? tagOfClass(bag.Class))
  const coerces = def.coerce === true && side === 'input'
  if (tag !== undefined) {
    replace(json, coerces ? { anyOf: [{ type: 'string' }, { type: 'number' }, taggedForm(tag)] } : taggedForm(tag))
  } else if (isReply && (coerces || def.type === 'catch')) replace(json, {})
  else if (def.type === 'undefined' || def.type === 'void') replace(json, ONLY_UNDEFINED)
  else if (def.type === 'nonoptional') delete json[OPTIONAL]
  else if (['optional', 'default', 'prefault'].includes(def.type)) json[OPTIONAL] = true
  // Zod strips unknown keys, but a reply is sent as the handler returned it.
  else if (def.type === 'object' && def.catchall === undefined) delete json.additionalProperties
  if (def.type === 'default' && 'default' in json) setDefault(json, def.defaultValue)
  if (def.checks?.some(({ _zod }) => WIDENING_FLAGS.test(_zod.def.pattern?.flags ?? ''))) {
    delete json.pattern
    delete json.allOf
  }
}

interface ValibotItem {
  readonly kind: string
  readonly type: string
  readonly class?: unknown
  readonly literal?: unknown
  readonly requirement?: unknown
}

/** The transformations that keep the type of their input. */
const KEEPS_TYPE = /^(?:trim|to_(?:lower|upper|min|max)_|normalize|brand|flavor|readonly|(?:filter|sort)_items)/

function valibotOptions({ side, isReply }: ExportSettings): Record<string, unknown> {
  return {
    errorMode: 'ignore',
    overrideSchema({ valibotSchema, jsonSchema }: { valibotSchema: ValibotItem; jsonSchema: Draft }): JsonSchema {
      const { type, literal } = valibotSchema
      const tag = TAGS.get(typeof literal === 'bigint' ? 'bigint' : type) ?? tagOfClass(valibotSchema.class)
      if (tag !== undefined) return taggedForm(tag)
      if (isReply && 'fallback' in valibotSchema) return {}
      if (type === 'undefined' || type === 'void') return ONLY_UNDEFINED
      if ('default' in jsonSchema) setDefault(jsonSchema, jsonSchema.default)
      return ['optional', 'nullish', 'undefinedable'].includes(type) ? { ...jsonSchema, [OPTIONAL]: true } : jsonSchema
    },
    overrideAction({ valibotAction, jsonSchema }: { valibotAction: ValibotItem; jsonSchema: Draft }): JsonSchema {
      const { kind, type, requirement } = valibotAction
      if (side === 'output' && kind === 'transformation' && !KEEPS_TYPE.test(type)) replace(jsonSchema, {})
      if (type === 'regex' && WIDENING_FLAGS.test((requirement as RegExp).flags)) delete jsonSchema.pattern
      // These have no time zone, which the formats of JSON Schema require.
      if (type.startsWith('iso_date_time') || type === 'iso_time' || type === 'iso_time_second')
        delete jsonSchema.format
      return jsonSchema
    }
  }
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
