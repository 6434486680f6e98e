/** Turns the JSON Schema that another node advertises into a validator of decoded message data. */

import { isDeepStrictEqual, types } from 'node:util'
import { createContext, Script } from 'node:vm'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import { Ajv2020, type ErrorObject, type Options, type ValidateFunction } from 'ajv/dist/2020.js'
import type { JsonSchema } from '../../../../protocols/discovery/messages.ts'
import { propertyOf } from '../../../../protocols/errors.ts'
import { widened } from '../../../contracts/json-schema/export.ts'
import { admitsAll } from '../../../contracts/json-schema/merge.ts'
import { LOOSE_TYPES, OPTIONAL, type Tag, taggedForm, tagOf } from '../../../contracts/json-schema/tagged-forms.ts'
import { isSchema, keysOf, mapSchemas, schemasIn, toDraft2020 } from '../../../contracts/json-schema/traverse.ts'

/** Patterns, nested unions and `uniqueItems` can take far more than linear time. */
const VALIDATE_TIMEOUT_MS = 1_000
const COMPILE_TIMEOUT_MS = 10_000
/** The keyword that replaces a tagged form. */
const DECODED = 'x-decoded'

/** For each tagged form, the name and the test of the value that it stands for. */
const VALUES: Record<Tag, readonly [string, (value: unknown) => boolean]> = {
  $date: ['date', types.isDate],
  $bigint: ['bigint', (value) => typeof value === 'bigint'],
  $bytes: ['bytes', types.isUint8Array],
  $map: ['map', types.isMap],
  $set: ['set', types.isSet],
  $typedArray: ['typed array', (value) => ArrayBuffer.isView(value) || types.isArrayBuffer(value)],
  $number: ['NaN', (value) => typeof value === 'number' && !Number.isFinite(value)],
  $undefined: ['undefined', (value) => value === undefined]
}

const OPTIONS: Options = {
  strict: false,
  meta: false,
  validateSchema: false,
  logger: false,
  messages: false,
  verbose: true,
  ownProperties: true,
  inlineRefs: false,
  code: { regExp: Object.assign(inEitherMode, { code: '' }) },
  // Validators disagree on the details of formats, so these admit what any of them does.
  formats: {
    uri: (text) => URL.canParse(text.trim()),
    email: /@/,
    ipv6: /:.*:/s,
    cidrv6: /:.*:.*\//s,
    uuid: /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/i
  },
  keywords: [{ keyword: DECODED, errors: false, validate: (tag: Tag, value: unknown) => VALUES[tag][1](value) }]
}

/** These replace Ajv's keywords, which refuse some values that validators accept. */
const KEYWORDS = [
  // Most validators count UTF-16 units, and there are at least as many of them as code points.
  { keyword: 'minLength', type: 'string', validate: (limit: number, text: string) => text.length >= limit },
  { keyword: 'multipleOf', type: 'number', validate: isNearMultiple }
] as const

const TOO_SLOW = { message: '', expected: `data that can be validated within ${VALIDATE_TIMEOUT_MS} ms` }

/** The validator stops at the first issue, and never changes the data. Throws if the schema cannot be compiled. */
export function schemaValidator(schema: JsonSchema): StandardSchemaV1 {
  const check = withTimeout(COMPILE_TIMEOUT_MS, (): ValidateFunction => {
    // An instance remembers every `$id`, so each schema gets its own.
    const isLoose = schema[LOOSE_TYPES] === true
    const ajv = new Ajv2020({ ...OPTIONS, strictNumbers: !isLoose })
    for (const definition of KEYWORDS) ajv.removeKeyword(definition.keyword).addKeyword(definition)
    return ajv.compile(mapSchemas(toDraft2020(schema), (each) => forDecodedData(widened(each), isLoose)))
  })
  const validate = (value: unknown): StandardSchemaV1.Result<unknown> => {
    if (value === undefined && schema[OPTIONAL] === true) return { value }
    try {
      if (withTimeout(VALIDATE_TIMEOUT_MS, () => check(value))) return { value }
      // The errors of a union's branches come before its own.
      const error = check.errors!.findLast(({ keyword }) => keyword !== 'if')!
      return { issues: [issueOf(error, value)] }
    } catch (error) {
      if (propertyOf(error, 'code') === 'ERR_SCRIPT_EXECUTION_TIMEOUT') return { issues: [TOO_SLOW] }
      throw error
    } finally {
      // The errors refer to the data.
      check.errors = null
    }
  }
  return { '~standard': { version: 1, vendor: 'phoenix-mesh', validate } }
}

/** In floating-point arithmetic, 0.07 is not a multiple of 0.01, and the error grows with the quotient. */
function isNearMultiple(step: number, value: number): boolean {
  const quotient = value / step
  return !(Math.abs(quotient - Math.round(quotient)) > 1e-6 + 8 * Number.EPSILON * Math.abs(quotient))
}

/** A schema does not say whether a pattern had the flag `u`. Ajv caches the result by its `toString()`. */
function inEitherMode(pattern: string): { test(text: string): boolean; toString(): string } {
  const modes = [new RegExp(pattern, 'u')]
  try {
    modes.push(new RegExp(pattern))
  } catch {
    // It is valid only with the flag.
  }
  return { test: (text) => modes.some((mode) => mode.test(text)), toString: () => pattern }
}

/** Adapts one subschema to data that holds dates, bigints and `undefined` as such. `$async` is an extension of Ajv. */
function forDecodedData({ $async: _, [DECODED]: __, ...schema }: JsonSchema, isLoose: boolean): JsonSchema {
  const tag = tagOf(schema)
  if (tag !== undefined && isDeepStrictEqual(schema.properties, taggedForm(tag).properties)) return { [DECODED]: tag }
  const { required, properties, additionalProperties } = schema
  if (isLoose && schema.type === 'object' && [required ?? []].flat().length === 0)
    Object.assign(schema, { type: ['object', 'array'] })
  // A schema does not say whether the values of a record are optional. The worker's JSON omits an undefined one.
  if (isSchema(additionalProperties) && !admitsAll(additionalProperties)) {
    Object.assign(schema, { additionalProperties: { if: { [DECODED]: '$undefined' }, else: additionalProperties } })
  }
  if (!Array.isArray(required) || !isSchema(properties)) return schema
  // Ajv takes a property whose value is undefined for a missing one.
  return { ...schema, required: required.filter((key) => !admitsUndefined(properties[key])) }
}

function admitsUndefined(schema: unknown): boolean {
  if (!isSchema(schema)) return false
  return admitsAll(schema) || schema[DECODED] === '$undefined' || schemasIn(schema.anyOf).some(admitsUndefined)
}

/** Builds the issue from the path and the schema, so that it does not quote the data. */
function issueOf(error: ErrorObject, data: unknown): StandardSchemaV1.Issue {
  const { keyword, params, parentSchema, instancePath } = error
  const key: string | undefined = params.missingProperty ?? params.additionalProperty
  let parent = data
  const path = [...keysOf(instancePath.replaceAll('%', '%25')), ...(key === undefined ? [] : [key])].map((step) => {
    const segment = Array.isArray(parent) ? Number(step) : step
    parent = propertyOf(parent, step)
    return segment
  })
  const isTypeError = keyword === 'type' || keyword === DECODED
  const wanted = keyword === 'required' ? parentSchema?.properties?.[key!] : isTypeError ? parentSchema : undefined
  const expected = VALUES[wanted?.[DECODED] as Tag]?.[0] ?? wanted?.type?.toString()
  const bound = params.limit ?? params.format ?? (keyword === 'minLength' ? error.schema : undefined)
  const issue = { message: '', path, expected, code: bound === undefined ? keyword : `${keyword}: ${bound}` }
  return issue
}

const context = createContext()
const script = new Script('work()')

/** Only a script's timeout can interrupt synchronous code, such as a regular expression that backtracks. */
function withTimeout<T>(timeout: number, work: () => T): T {
  context.work = work
  try {
    return script.runInContext(context, { timeout })
  } finally {
    context.work = undefined
  }
}
