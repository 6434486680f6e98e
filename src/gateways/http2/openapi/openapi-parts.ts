/** Building blocks of the OpenAPI document. */

import { Media } from '../../../../protocols/http2/constants.ts'
import type { MemberTypes } from '../../../../protocols/http2/members.ts'
import { isRepeatable, type QueryParameters } from '../../../../protocols/http2/query.ts'

export const STRING = { type: 'string' }
export const INTEGER = { type: 'integer' }
export const BOOLEAN = { type: 'boolean' }

export const ref = (name: string): object => ({ $ref: `#/components/schemas/${name}` })
export const json = (schema: object): object => ({ [Media.json]: { schema } })
export const ok = (description: string, schema: object): object => ({ description, content: json(schema) })
export const inPath = (name: string): object => ({ name, in: 'path', required: true, schema: STRING })
export const header = (name: string, description: string): object => ({
  name,
  in: 'header',
  description,
  schema: STRING
})

export function record(required: object, optional: object = {}): object {
  return { type: 'object', required: Object.keys(required), properties: { ...required, ...optional } }
}

export function members(types: MemberTypes): object {
  return Object.fromEntries(Object.entries(types).map(([name, type]) => [name, type === 'any' ? {} : { type }]))
}

export const PROBLEM = { [Media.problem]: { schema: ref('Problem') } }
export const DATA = { ...json({}), 'text/plain': { schema: STRING }, [Media.bytes]: {} }
export const EVENT = { ...DATA, [Media.event]: { schema: ref('CloudEvent') } }
export const EVENTS = { ...EVENT, [Media.batch]: { schema: { type: 'array', items: ref('CloudEvent') } } }
export const PARTIAL = {
  207: { description: 'A result or a problem for each event of a batch', content: json({ type: 'array' }) }
}

export function operation(
  operationId: string,
  summary: string,
  parameters: object[],
  responses: object,
  content?: object
): object {
  return {
    operationId,
    summary,
    parameters,
    requestBody: content && { content },
    responses: { ...responses, default: { description: 'A failure', content: PROBLEM } }
  }
}

export function inQuery(parameters: QueryParameters, ...required: string[]): object[] {
  return Object.entries(parameters).map(([name, parameter]) => {
    const [type, description, range] = parameter
    const schema = isRepeatable(parameter)
      ? { type: 'array', items: STRING }
      : { type, minimum: range?.[0], maximum: range?.[1] }
    return { name, in: 'query', description, required: required.includes(name), schema }
  })
}
