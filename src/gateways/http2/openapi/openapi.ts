/** Builds the OpenAPI 3.1 document at `/openapi.json`. */

import { Media } from '../../../../protocols/http2/constants.ts'
import { isRepeatable, PARAMETERS } from '../../../../protocols/http2/query.ts'
import { OPTIONAL, tagOf, toPlainForm } from '../../../contracts/json-schema/tagged-forms.ts'
import { allSchemas, mapSchemas } from '../../../contracts/json-schema/traverse.ts'
import type { AgentDescription, JsonSchema } from '../../../contracts/types.ts'
import type { RouteDescription } from '../routes/route.ts'
import { ROUTES } from '../routes/table.ts'
import { SCHEMAS } from './openapi-components.ts'
import { header, json, PROBLEM, responsesOf, STRING } from './openapi-parts.ts'
import { SchemaComponents } from './openapi-schemas.ts'

const TAGGED = {
  ...header(
    'ce-phoenixdata',
    'Required if the body has tagged values, such as { "$date": "2030-01-01T00:00:00.000Z" }'
  ),
  schema: { type: 'string', enum: ['tagged'], default: 'tagged' }
}
const BYTES_REPLY = { 200: { description: 'The reply', content: { [Media.bytes]: {} } } }

/** Each operation of `agents` gets the path `/agents/{agent}/{route}/{type}`. */
export function openApiDocument(
  authenticated: boolean,
  agents: readonly AgentDescription[],
  baseUrl = '/',
  issuer?: string
): object {
  const paths = pathsOfRoutes()
  const components = new SchemaComponents(SCHEMAS)
  const operations = agents.flatMap(({ name, operations }) => operations.map((each) => ({ ...each, agent: name })))
  for (const { agent, kind, type, description, input = {}, output = {} } of operations) {
    if (type === '*' || !type.isWellFormed()) continue
    const route = `${kind}s` as const
    const path = `/agents/${encodeURIComponent(agent)}/${route}/${encodeURIComponent(type)}`
    const { type: _, ...query } = PARAMETERS[route]
    const summary = description ?? `Call ${type} of ${agent}`
    const isTagged = allSchemas(input).some((each) => tagOf(each) !== undefined)
    const content = contentOf(input, components.add(input, `${agent}.${type}.input`))
    const reply = components.add(mapSchemas(output, toPlainForm), `${agent}.${type}.output`)
    const responses = route === 'requests' && tagOf(output) === '$bytes' ? BYTES_REPLY : responsesOf(route, reply)
    const headers = isTagged ? [TAGGED] : []
    const post = operationOf(path, { id: `${agent}.${route}.${type}`, summary, query, headers, responses })
    const required = Object.keys(input).length > 0 && input[OPTIONAL] !== true
    paths[path] = { post: { ...post, requestBody: { content, required } } }
  }
  const securitySchemes = {
    token: { type: 'http', scheme: 'bearer' },
    certificate: { type: 'mutualTLS' },
    ...(issuer !== undefined && {
      oauth: {
        type: 'openIdConnect',
        openIdConnectUrl: `${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`
      }
    })
  }
  return {
    openapi: '3.1.0',
    info: { title: 'phoenix-mesh HTTP gateway', version: '1.2' },
    servers: [{ url: baseUrl }],
    security: authenticated ? Object.keys(securitySchemes).map((name) => ({ [name]: [] })) : [],
    paths,
    components: { schemas: Object.fromEntries(components.schemas), securitySchemes }
  }
}

function contentOf(input: JsonSchema, schema: object): object {
  return tagOf(input) === '$bytes' ? { [Media.bytes]: {} } : json(schema)
}

function pathsOfRoutes(): Record<string, object> {
  const paths: Record<string, object> = {}
  for (const { method, path, need, api } of ROUTES) {
    if (api === undefined) continue
    const operation = { ...operationOf(path, api), ...(need === 'public' && { security: [] }) }
    paths[path] = { ...paths[path], [method.toLowerCase()]: operation }
  }
  return paths
}

function operationOf(path: string, api: RouteDescription): object {
  const { id, summary, query = {}, required = [], headers = [], body, responses } = api
  const inPath = Array.from(path.matchAll(/\{(\w+)\}/g), ([, name]) => ({
    name,
    in: 'path',
    required: true,
    schema: STRING
  }))
  const inQuery = Object.entries(query).map(([name, parameter]) => {
    const [type, description, range] = parameter
    const schema = isRepeatable(parameter)
      ? { type: 'array', items: STRING }
      : { type, minimum: range?.[0], maximum: range?.[1] }
    return { name, in: 'query', description, required: required.includes(name), schema }
  })
  return {
    operationId: id,
    summary,
    parameters: [...inPath, ...inQuery, ...headers],
    requestBody: body && { content: body },
    responses: { ...responses, default: { description: 'A failure', content: PROBLEM } }
  }
}
