/** Parses the query strings of plain calls and of worker routes. */

import { MeshError } from '../errors.ts'

interface ParameterValues {
  string: string
  integer: number
  boolean: boolean
}

/** Parameters by name, each with its JSON Schema type. The OpenAPI document is built from the same tables. */
export type QueryParameters = Readonly<Record<string, readonly [type: keyof ParameterValues, description: string]>>
export type Query<P extends QueryParameters> = { -readonly [Name in keyof P]?: ParameterValues[P[Name][0]] }

const MESSAGE = {
  type: ['string', 'The message type, which selects the handler'],
  id: ['string', 'The message id. A repeated message or publication with the same id is delivered once'],
  subject: ['string', 'The CloudEvents subject'],
  priority: ['string', 'low, normal, high or critical'],
  ttl: ['integer', 'For how many ms the message may still be started']
} as const

const ADDRESSED = {
  ...MESSAGE,
  key: ['string', 'Messages with the same key go to the same instance'],
  timeout: ['integer', 'How long to wait for the outcome, in ms']
} as const

const REQUEST = { ...ADDRESSED, idempotent: ['boolean', 'Retry the request if its worker dies'] } as const

export const PARAMETERS = {
  topic: MESSAGE,
  messages: { ...ADDRESSED, delivery: ['string', 'at-most-once, at-least-once or exactly-once'] },
  requests: REQUEST,
  streams: REQUEST,
  jobs: {
    lease: ['integer', 'For how many ms the worker may be silent. Default 30000'],
    maxDuration: ['integer', 'How long one job may run, in ms. Default 30 minutes']
  }
} as const satisfies Record<string, QueryParameters>

/** The longest delay of a timer. */
const MAX_MS = 2 ** 31 - 1

/** Throws `ERR_USAGE` for an unknown, repeated or invalid parameter. */
export function parseQuery<P extends QueryParameters>(pathAndQuery: string, parameters: P): Query<P> {
  const start = pathAndQuery.indexOf('?')
  const query: Record<string, unknown> = {}
  for (const [name, text] of new URLSearchParams(start < 0 ? '' : pathAndQuery.slice(start))) {
    if (!Object.hasOwn(parameters, name)) throw invalid(name, `is unknown. Use ${Object.keys(parameters).join(', ')}`)
    if (name in query) throw invalid(name, 'is given twice')
    query[name] = parseValue(name, text, parameters[name]![0])
  }
  return query as Query<P>
}

function parseValue(name: string, text: string, type: keyof ParameterValues): unknown {
  if (text === '') throw invalid(name, 'is empty')
  // Undecodable escapes all become U+FFFD, so two different ids would count as one.
  if (text.includes('\ufffd')) throw invalid(name, 'must be percent-encoded UTF-8')
  if (type === 'string') return text
  if (type === 'boolean') {
    if (!/^(?:true|false|1|0)$/i.test(text)) throw invalid(name, 'must be true or false')
    return /^[t1]/i.test(text)
  }
  if (!/^[1-9]\d*$/.test(text) || Number(text) > MAX_MS)
    throw invalid(name, `must be a number of ms from 1 to ${MAX_MS}`)
  return Number(text)
}

function invalid(name: string, problem: string): MeshError {
  return new MeshError('ERR_USAGE', `The query parameter ${JSON.stringify(name)} ${problem}.`)
}
