/** Reads the JSON Schemas of contracts. They come from other nodes, so any member may have any type. */

type Schema = Readonly<Record<string, unknown>>

const MAX_DEPTH = 5

function asSchema(value: unknown): Schema {
  return typeof value === 'object' && value !== null ? (value as Schema) : {}
}

function asList(value: unknown): unknown[] {
  return Array.isArray(value) ? value : []
}

/** A value in the shape of the schema, as a starting point for the request form. */
export function exampleOf(value: unknown, depth = 0): unknown {
  const schema = asSchema(value)
  const given = [schema.const, schema.default, asList(schema.examples)[0], asList(schema.enum)[0]]
  const [choice] = asList(schema.anyOf ?? schema.oneOf)
  if (given.some((each) => each !== undefined)) return given.find((each) => each !== undefined)
  if (depth > MAX_DEPTH) return null
  if (choice !== undefined) return exampleOf(choice, depth + 1)
  switch ([schema.type].flat()[0]) {
    case 'object': {
      const required = Object.entries(asSchema(schema.properties)).filter(([key]) =>
        asList(schema.required).includes(key)
      )
      return Object.fromEntries(required.map(([key, member]) => [key, exampleOf(member, depth + 1)]))
    }
    case 'array':
      return []
    case 'string':
      return ''
    case 'boolean':
      return false
    case 'integer':
    case 'number':
      return typeof schema.minimum === 'number' ? Math.max(0, schema.minimum) : 0
    default:
      return null
  }
}

/** The schema in TypeScript notation, without its constraints. */
export function signatureOf(value: unknown, depth = 0): string {
  const schema = asSchema(value)
  const inner = (member: unknown) => signatureOf(member, depth + 1)
  const choices = asList(schema.anyOf ?? schema.oneOf)
  if (depth > MAX_DEPTH) return '…'
  if ('const' in schema) return JSON.stringify(schema.const)
  if (Array.isArray(schema.enum)) return schema.enum.map((each) => JSON.stringify(each)).join(' | ')
  if (choices.length > 0) return choices.map(inner).join(' | ')
  if (schema.type === 'array') return `Array<${inner(schema.items)}>`
  const members = Object.entries(asSchema(schema.properties)).map(
    ([key, member]) => `${key}${asList(schema.required).includes(key) ? '' : '?'}: ${inner(member)}`
  )
  if (members.length > 0) return `{ ${members.join(', ')} }`
  const types = [schema.type].flat().filter((type) => typeof type === 'string')
  return types.join(' | ') || 'unknown'
}
