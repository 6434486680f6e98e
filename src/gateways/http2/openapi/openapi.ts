/** Builds the OpenAPI 3.1 document at `/openapi.json`. */

import { Media } from '../../../../protocols/http2/constants.ts'
import { FAILURE_MEMBERS } from '../../../../protocols/http2/jobs.ts'
import { PARAMETERS } from '../../../../protocols/http2/query.ts'
import { OPTIONAL, tagOf, toPlainForm } from '../../../contracts/json-schema/tagged-forms.ts'
import { allSchemas, mapSchemas } from '../../../contracts/json-schema/traverse.ts'
import type { AgentDescription, JsonSchema } from '../../../contracts/types.ts'
import { REPLICATED_SCHEMAS, replicatedPaths } from '../replicated/openapi.ts'
import {
  BOOLEAN,
  DATA,
  EVENT,
  EVENTS,
  header,
  INTEGER,
  inPath,
  inQuery,
  json,
  members,
  ok,
  operation,
  PARTIAL,
  PROBLEM,
  record,
  ref,
  STRING
} from './openapi-parts.ts'
import { SchemaComponents } from './openapi-schemas.ts'

type CallRoute = 'messages' | 'requests' | 'streams'

const SCHEMAS = {
  Problem: record(
    { status: INTEGER, title: STRING, detail: STRING, code: STRING, retryable: BOOLEAN },
    { thrown: BOOLEAN, state: ref('JobState') }
  ),
  CloudEvent: record(
    { specversion: STRING, id: STRING, source: STRING, type: STRING },
    { subject: STRING, time: STRING, datacontenttype: STRING, data: {}, data_base64: STRING }
  ),
  Receipt: record(
    { id: STRING, status: STRING },
    { attempts: INTEGER, peer: STRING, state: ref('JobState'), location: STRING }
  ),
  Publication: record(
    { id: STRING, topic: STRING },
    { subscribers: INTEGER, sequence: INTEGER, status: { const: 'duplicate' } }
  ),
  Agents: record(
    { peer: STRING, name: STRING, agents: { type: 'array', items: STRING } },
    { descriptions: { type: 'array', items: ref('AgentDescription') } }
  ),
  AgentDescription: record(
    {
      name: STRING,
      tags: { type: 'array', items: STRING },
      operations: { type: 'array', items: ref('OperationDescription') },
      instances: INTEGER
    },
    { description: STRING, instructions: STRING }
  ),
  OperationDescription: record(
    { type: STRING, kind: { enum: ['message', 'request', 'stream'] } },
    { description: STRING, input: {}, output: {}, metadata: {}, idempotent: BOOLEAN, digest: STRING }
  ),
  Job: record(
    {
      id: STRING,
      kind: { enum: ['message', 'request', 'stream'] },
      attempt: INTEGER,
      lease: INTEGER,
      deadline: { type: ['number', 'null'] },
      sender: record({ peer: STRING, agent: STRING }),
      event: ref('CloudEvent'),
      stepErrors: {
        type: 'boolean',
        description: 'The gateway stores the errors of steps, and takes transient in a failure'
      }
    },
    { tenant: STRING }
  ),
  WaitOutcome: record({ timedOut: BOOLEAN }, { name: STRING, data: {}, data_base64: STRING }),
  Failure: record(
    {},
    {
      ...members(FAILURE_MEMBERS),
      retry: { ...BOOLEAN, description: 'false gives a message up at once' },
      transient: {
        ...BOOLEAN,
        description:
          'Waiting can fix the failure, so it costs durable work no retry until retryFor has passed. ' +
          'Without it and without delay, name, code and the stored error of step decide'
      },
      delay: {
        type: 'number',
        description: 'The ms until the retry of a message, up to one day. With transient: true, the least delay'
      },
      step: { ...STRING, description: 'The step or child whose error ends the attempt' }
    }
  )
}

const PREFER = header('prefer', 'wait=<seconds> bounds the wait. respond-async answers once a message is stored')
const KEY = header('idempotency-key', 'The id, if the query has none')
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
  const paths: Record<string, object> = { ...callerPaths(), ...workerPaths(), ...replicatedPaths() }
  const components = new SchemaComponents({ ...SCHEMAS, ...REPLICATED_SCHEMAS })
  const operations = agents.flatMap(({ name, operations }) => operations.map((each) => ({ ...each, agent: name })))
  for (const { agent, kind, type, description, input = {}, output = {} } of operations) {
    if (type === '*' || !type.isWellFormed()) continue
    const route: CallRoute = `${kind}s`
    const path = `/agents/${encodeURIComponent(agent)}/${route}/${encodeURIComponent(type)}`
    const { type: _, ...parameters } = PARAMETERS[route]
    const summary = description ?? `Call ${type} of ${agent}`
    const isTagged = allSchemas(input).some((each) => tagOf(each) !== undefined)
    const content = contentOf(input, components.add(input, `${agent}.${type}.input`))
    const reply = components.add(mapSchemas(output, toPlainForm), `${agent}.${type}.output`)
    const responses = route === 'requests' && tagOf(output) === '$bytes' ? BYTES_REPLY : responsesOf(route, reply)
    const query = [...inQuery(parameters), ...(isTagged ? [TAGGED] : [])]
    const post = operation(`${agent}.${route}.${type}`, summary, query, responses)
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

function callerPaths(): Record<string, object> {
  const call = (route: CallRoute, id: string, summary: string, body: object): object => {
    const query = route === 'messages' ? inQuery(PARAMETERS[route]) : inQuery(PARAMETERS[route], 'type')
    return { post: operation(id, summary, [inPath('name'), ...query, KEY, PREFER], responsesOf(route), body) }
  }
  const published = { 202: ok('Published', ref('Publication')), ...PARTIAL }
  const subscribed = { 200: { description: 'A CloudEvent per message', content: { [Media.events]: {} } } }
  const listed = { 200: ok('The names, and on request the descriptions', ref('Agents')) }
  const resume = header('last-event-id', 'Resumes after this event')
  return {
    '/agents': { get: operation('listAgents', 'List the agents', inQuery(PARAMETERS.agents), listed) },
    '/agents/{name}/messages': call('messages', 'send', 'Send a message', EVENTS),
    '/agents/{name}/requests': call('requests', 'request', 'Ask for a reply', EVENT),
    '/agents/{name}/streams': call('streams', 'stream', 'Ask for a stream', { ...EVENT, [Media.lines]: {} }),
    '/topics/{topic}': {
      post: operation('publish', 'Publish', [inPath('topic'), ...inQuery(PARAMETERS.topic), PREFER], published, EVENTS),
      get: operation('subscribe', 'Subscribe to a topic or pattern', [inPath('topic'), resume], subscribed)
    },
    '/healthz': {
      get: { ...operation('health', 'Check health', [], { 200: { description: 'Serving' } }), security: [] }
    }
  }
}

function workerPaths(): Record<string, object> {
  const pulled = { 200: ok('A job', ref('Job')), 204: { description: 'No job yet' } }
  const updated = {
    204: { description: 'Accepted' },
    410: { description: 'Stop working on the job', content: PROBLEM }
  }
  const stored = { 200: { description: 'The value', content: DATA }, ...updated }
  const pull = [inPath('name'), ...inQuery(PARAMETERS.jobs), PREFER]
  const index = inQuery(PARAMETERS.parts)
  const step = [...inQuery(PARAMETERS.step, 'name'), PREFER]
  const begun = { ...stored, 202: { description: 'The step waits for its uses. Ask again' } }
  const child = [...inQuery(PARAMETERS.child, 'name'), PREFER]
  const sleep = [...inQuery(PARAMETERS.sleep, 'name'), PREFER]
  const wait = [...inQuery(PARAMETERS.wait, 'name', 'for'), PREFER]
  const waited = (description: string): typeof updated & { 200: object } => ({
    200: ok(description, ref('WaitOutcome')),
    204: { description: 'Ask again' },
    410: { description: 'Drop the job. If it has left to wait, a later pull gets it again', content: PROBLEM }
  })
  const delay = json({ type: 'object', properties: { delay: { type: 'number' } }, required: ['delay'] })
  const action = (id: string, summary: string, parameters: object[], body?: object, responses = updated): object => ({
    post: operation(id, summary, [inPath('id'), ...parameters], responses, body)
  })
  const stepSummary = 'Get the stored value or error of a step, or 204 if it has to run'
  const childSummary = 'Submit a child and wait for its result, or get 204 and ask again'
  return {
    '/agents/{name}/jobs': { post: operation('pullJob', 'Host an agent and wait for a job', pull, pulled) },
    '/jobs/{id}/extend': action('extendJob', 'Extend the lease', [...inQuery(PARAMETERS.extend), PREFER]),
    '/agents/{name}/channel': {
      get: operation('openChannel', 'Host an agent over one WebSocket', [inPath('name')], {
        101: { description: 'Open' }
      })
    },
    '/jobs/{id}/fetch': action('fetchJob', 'Get a job that was too large for its channel', [], undefined, {
      200: pulled[200],
      410: updated[410]
    } as never),
    '/jobs/{id}/working': action('restartDuration', 'Restart maxDuration', []),
    '/jobs/{id}/parts': action('sendPart', 'Send one part of a stream', index, DATA),
    '/jobs/{id}/postpone': action('postponeJob', 'Run the job later, without using a retry', [], delay),
    '/jobs/{id}/step': action('beginStep', stepSummary, step, undefined, begun),
    '/jobs/{id}/store': action(
      'storeStep',
      'Store the value or error of a step',
      inQuery(PARAMETERS.store, 'name'),
      DATA
    ),
    '/jobs/{id}/child': action('runChild', childSummary, child, DATA, stored),
    '/jobs/{id}/sleep': action(
      'sleep',
      'Sleep for a time, or until one',
      sleep,
      undefined,
      waited('The sleep is over')
    ),
    '/jobs/{id}/wait': action('waitFor', 'Wait for a notification', wait, undefined, waited('The wait is over')),
    '/jobs/{id}/commands': action(
      'sendCommands',
      "Send a handler's commands, and wait for its events",
      [PREFER],
      json({ type: 'object', required: ['first', 'commands'] }),
      { 200: ok('The events', { type: 'object' }), ...updated, 204: { description: 'The attempt is over' } } as never
    ),
    '/jobs/{id}/progress': action('reportProgress', 'Store the progress of a replicated job', index, DATA),
    '/jobs/{id}/reply': action('replyToJob', 'Finish the job', [], DATA),
    '/jobs/{id}/fail': action('failJob', 'Fail the job', [], json(ref('Failure')))
  }
}

function responsesOf(route: CallRoute, schema: object = {}): object {
  if (route === 'messages') return { 202: ok('The receipt', ref('Receipt')), ...PARTIAL }
  const content = route === 'requests' ? json(schema) : { [Media.lines]: { schema }, [Media.events]: {} }
  return { 200: { description: 'The reply', content } }
}
