/** Building blocks of the OpenAPI document. */

import { Media } from '../../../../protocols/http2/constants.ts'
import type { MemberTypes } from '../../../../protocols/http2/members.ts'

export const STRING = { type: 'string' }
export const INTEGER = { type: 'integer' }
export const BOOLEAN = { type: 'boolean' }

export const ref = (name: string): object => ({ $ref: `#/components/schemas/${name}` })
export const listOf = (name: string): object => ({ type: 'array', items: ref(name) })
export const json = (schema: object): object => ({ [Media.json]: { schema } })
export const ok = (description: string, schema: object): object => ({ description, content: json(schema) })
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

export const PREFER: object = header(
  'prefer',
  'wait=<seconds> bounds the wait. respond-async answers once a message is stored'
)
export const PROBLEM = { [Media.problem]: { schema: ref('Problem') } }
export const DATA = { ...json({}), 'text/plain': { schema: STRING }, [Media.bytes]: {} }
export const EVENT = { ...DATA, [Media.event]: { schema: ref('CloudEvent') } }
export const EVENTS = { ...EVENT, [Media.batch]: { schema: { type: 'array', items: ref('CloudEvent') } } }
export const PARTIAL = {
  207: { description: 'A result or a problem for each event of a batch', content: json({ type: 'array' }) }
}

export function responsesOf(route: 'messages' | 'requests' | 'streams', schema: object = {}): object {
  if (route === 'messages') return { 202: ok('The receipt', ref('Receipt')), ...PARTIAL }
  const content = route === 'requests' ? json(schema) : { [Media.lines]: { schema }, [Media.events]: {} }
  return { 200: { description: 'The reply', content } }
}
