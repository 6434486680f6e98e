/** The routes that call agents, use topics and describe the gateway. */

import { Media } from '../../../../protocols/http2/constants.ts'
import { PARAMETERS } from '../../../../protocols/http2/query.ts'
import type { MeshNeed } from '../../gateway.ts'
import type { HttpExchange } from '../listener/exchange.ts'
import { EVENT, EVENTS, header, ok, PARTIAL, PREFER, ref, responsesOf } from '../openapi/openapi-parts.ts'
import { SseSubscription } from '../sse-subscription.ts'
import type { PathNames, Route, RouteServices } from './route.ts'

const CALL = { method: 'POST', takesType: true, delaysDrain: true } as const
const CALL_HEADERS = [header('idempotency-key', 'The id, if the query has none'), PREFER]

export const CALLER_ROUTES: readonly Route[] = [
  {
    method: 'GET',
    path: '/agents',
    takesHead: true,
    need: ['*'],
    serve: ({ listing }, exchange, caller) => void listing.answer(exchange, caller),
    api: {
      id: 'listAgents',
      summary: 'List the agents',
      query: PARAMETERS.agents,
      responses: { 200: ok('The names, and on request the descriptions', ref('Agents')) }
    }
  },
  {
    ...CALL,
    path: '/agents/{name}/messages',
    need: agentOrVoters,
    serve: ({ calls }, exchange, caller, { name, type }) => calls.send(exchange, caller, name, type),
    api: {
      id: 'send',
      summary: 'Send a message',
      query: PARAMETERS.messages,
      headers: CALL_HEADERS,
      body: EVENTS,
      responses: responsesOf('messages')
    }
  },
  {
    ...CALL,
    path: '/agents/{name}/requests',
    need: agentOrVoters,
    serve: ({ calls }, exchange, caller, { name, type }) => calls.request(exchange, caller, name, type),
    api: {
      id: 'request',
      summary: 'Ask for a reply',
      query: PARAMETERS.requests,
      required: ['type'],
      headers: CALL_HEADERS,
      body: EVENT,
      responses: responsesOf('requests')
    }
  },
  {
    ...CALL,
    path: '/agents/{name}/streams',
    need: agent,
    serve: ({ calls }, exchange, caller, { name, type }) => calls.stream(exchange, caller, name, type),
    api: {
      id: 'stream',
      summary: 'Ask for a stream',
      query: PARAMETERS.streams,
      required: ['type'],
      headers: CALL_HEADERS,
      body: { ...EVENT, [Media.lines]: {} },
      responses: responsesOf('streams')
    }
  },
  {
    method: 'POST',
    path: '/topics/{topic}',
    need: 'peers',
    delaysDrain: true,
    serve: ({ calls }, exchange, caller, { topic }) => calls.publish(exchange, caller, topic),
    api: {
      id: 'publish',
      summary: 'Publish',
      query: PARAMETERS.topic,
      headers: [PREFER],
      body: EVENTS,
      responses: { 202: ok('Published', ref('Publication')), ...PARTIAL }
    }
  },
  {
    method: 'GET',
    path: '/topics/{topic}',
    need: 'peers',
    serve: ({ components }, exchange, caller, { topic }) =>
      new SseSubscription(components, exchange, topic).run(caller),
    api: {
      id: 'subscribe',
      summary: 'Subscribe to a topic or pattern',
      headers: [header('last-event-id', 'Resumes after this event')],
      responses: { 200: { description: 'A CloudEvent per message', content: { [Media.events]: {} } } }
    }
  },
  {
    method: 'GET',
    path: '/healthz',
    takesHead: true,
    need: 'public',
    serve: checkHealth,
    api: { id: 'health', summary: 'Check health', responses: { 200: { description: 'Serving' } } }
  },
  {
    method: 'GET',
    path: '/openapi.json',
    takesHead: true,
    need: ['*'],
    serve: (services, exchange, caller) => services.describe(exchange, caller)
  }
]

/** A call waits for a reconnecting host within its own timeout. */
function agent({ components }: RouteServices, _exchange: HttpExchange, { name }: PathNames): MeshNeed {
  return components.awaitsReturn(name) ? 'peers' : [name]
}

function agentOrVoters(services: RouteServices, exchange: HttpExchange, names: PathNames): MeshNeed {
  return services.calls.mayReplicate(exchange) ? 'voters' : agent(services, exchange, names)
}

async function checkHealth({ inFlight, workers, components }: RouteServices, exchange: HttpExchange): Promise<void> {
  inFlight.assertAccepting()
  workers.assertStaying()
  await components.joinGate.check()
  exchange.answer(200, { 'content-type': Media.json }, '{"status":"ok"}')
}
