/** Runs zod 4 through the entry point behind its Standard Schema, which can stop at the first issue. */

import type { StandardSchemaV1 } from '@standard-schema/spec'

/** The outcome of zod's and valibot's own entry points. */
export interface Run {
  value: unknown
  issues?: StandardSchemaV1.Issue[]
}

export interface ZodSchema {
  readonly _zod: {
    readonly def: { type: string; shape?: Record<string, ZodSchema>; options?: ZodSchema[] } & {
      [K in 'element' | 'innerType' | 'catchall']?: ZodSchema
    }
    run(payload: { value: unknown; issues: [] }, context: object): Run | Promise<Run>
  }
}

export function isZod(schema: StandardSchemaV1): schema is StandardSchemaV1 & ZodSchema {
  return schema['~standard'].vendor === 'zod' && '_zod' in schema
}

/**
 * Zod stops at a wrong type, but not at a failed check or an unknown key. It reads its context before each of those, so
 * the context calls `step`, which may throw.
 */
export function runZod({ _zod: zod }: ZodSchema, value: unknown, step: () => void): Run | Promise<Run> {
  const contextOf = (async: boolean): object => ({
    async,
    get abortEarly() {
      step()
      return true
    },
    get skipChecks() {
      step()
      return false
    }
  })
  // Zod does not say whether a schema is asynchronous. Its synchronous mode is faster, and throws if it is.
  try {
    return zod.run({ value, issues: [] }, contextOf(false))
  } catch {
    return zod.run({ value, issues: [] }, contextOf(true))
  }
}

const STEPPED_TYPES = new Set([
  ...[
    'any',
    'unknown',
    'never',
    'null',
    'undefined',
    'boolean',
    'number',
    'bigint',
    'string',
    'date',
    'literal',
    'enum'
  ],
  ...['array', 'object', 'union', 'optional', 'nullable', 'default', 'readonly']
])

/**
 * Whether `runZod` either stops or calls `step` for every issue. A record or a transform, for example, does neither.
 */
export function isStepped(schema: ZodSchema, seen = new Set<ZodSchema>()): boolean {
  if (seen.has(schema)) return true
  seen.add(schema)
  const { type, shape = {}, options = [], element, innerType, catchall } = schema._zod.def
  if (!STEPPED_TYPES.has(type)) return false
  const parts = [...Object.values(shape), ...options, element, innerType, catchall]
  return parts.every((part) => part === undefined || isStepped(part, seen))
}
