/** Decides whether the official MCP clients can use a schema. The v1 client compiles all output schemas of a list. */

import { Ajv, AjvJsonSchemaValidator, addFormats } from '@modelcontextprotocol/client/validators/ajv'
import { isJsonObject, mapValues } from '../json-values.ts'

type Schema = Readonly<Record<string, unknown>>

const DIALECTS = /^https?:\/\/json-schema\.org\/(draft-07|draft\/2020-12)\/schema#?$/
const LOCAL_REFERENCE = /^#\/(\$defs|definitions)\/(\w+)$/
const TYPES = new Set<unknown>(['object', 'array', 'string', 'number', 'integer', 'boolean', 'null'])
const ANNOTATIONS = new Set(['title', 'description', 'default', 'examples', 'deprecated', 'readOnly', 'writeOnly'])
const NUMBERS = /^((min|max)(imum|Length|Items|Properties)|exclusiveM(in|ax)imum|multipleOf)$/

/** The v1 client requires `properties` to hold objects, and `required` to hold strings. */
export function withObjectProperties(given: Schema): Schema {
  const schema = { ...given }
  const { properties, required } = given
  const asObject = (each: unknown): unknown => (isJsonObject(each) ? each : each === false ? { not: {} } : {})
  if (isJsonObject(properties)) schema.properties = mapValues(properties, asObject)
  else delete schema.properties
  if (Array.isArray(required)) schema.required = required.filter((key) => typeof key === 'string')
  else delete schema.required
  if (typeof schema.$schema !== 'string') delete schema.$schema
  return schema
}

/** Returns why a client cannot compile the schema, or undefined if both can. */
export function compileProblemOf(schema: Schema): string | undefined {
  if (isPlain(schema, schema)) return undefined
  try {
    // The first has the settings of the v1 client. Each check gets new instances, because they remember every `$id`.
    const v1 = new Ajv({ strict: false, validateSchema: false, allErrors: true, meta: true, logger: false })
    addFormats(v1)
    v1.compile(schema)
    new AjvJsonSchemaValidator().getValidator(withoutFormats(schema))
    return undefined
  } catch (error) {
    return (error as Error).message.slice(0, 200)
  }
}

/** The v2 validator prints a warning for each unknown format. */
function withoutFormats(schema: Schema): never {
  const json = JSON.stringify(schema, (key, value: unknown) =>
    /^format/.test(key) && typeof value === 'string' ? undefined : value
  )
  return JSON.parse(json) as never
}

/** Compiling takes milliseconds, so schemas with only common, well-formed keywords are accepted without it. */
function isPlain(schema: unknown, root: Schema): boolean {
  if (!isJsonObject(schema)) return typeof schema === 'boolean'
  const all = (schemas: unknown[]): boolean => schemas.every((each) => isPlain(each, root))
  return Object.entries(schema).every(([keyword, value]) => {
    switch (keyword) {
      case 'type':
        return [value].flat().every((type) => TYPES.has(type))
      case 'properties':
      case '$defs':
      case 'definitions':
        return isJsonObject(value) && all(Object.values(value))
      case 'items':
      case 'additionalProperties':
      case 'propertyNames':
      case 'not':
        return all([value])
      case 'anyOf':
      case 'oneOf':
      case 'allOf':
        return Array.isArray(value) && all(value)
      case 'required':
        return Array.isArray(value) && value.every((key) => typeof key === 'string')
      case 'enum':
        return Array.isArray(value) && value.length > 0
      case 'const':
        return true
      case 'format':
        return typeof value === 'string'
      case 'pattern':
        return typeof value === 'string' && isPattern(value)
      case '$schema':
        return typeof value === 'string' && DIALECTS.test(value)
      case '$ref':
        return isResolvable(value, root)
      default:
        return ANNOTATIONS.has(keyword) || (NUMBERS.test(keyword) && typeof value === 'number')
    }
  })
}

function isResolvable(reference: unknown, root: Schema): boolean {
  const [, section = '', name = ''] = LOCAL_REFERENCE.exec(typeof reference === 'string' ? reference : '') ?? []
  const definitions = root[section]
  const target = isJsonObject(definitions) && Object.hasOwn(definitions, name) ? definitions[name] : undefined
  return isJsonObject(target) && target.$ref === undefined
}

function isPattern(text: string): boolean {
  try {
    return Boolean(new RegExp(text, 'u'))
  } catch {
    return false
  }
}
