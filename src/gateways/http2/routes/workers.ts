/** The routes by which a program hosts an agent. */

import { PARAMETERS } from '../../../../protocols/http2/query.ts'
import { DATA, json, ok, PREFER, PROBLEM, ref } from '../openapi/openapi-parts.ts'
import type { JobAction } from '../workers/assignment-actions.ts'
import type { Route, RouteDescription } from './route.ts'

const JOB = { 200: ok('A job', ref('Job')) }
const OVER = { 410: { description: 'Stop working on the job', content: PROBLEM } }
const UPDATED = { 204: { description: 'Accepted' }, ...OVER }
const STORED = { 200: { description: 'The value', content: DATA }, ...UPDATED }
const WAITING = {
  204: { description: 'Ask again' },
  410: { description: 'Drop the job. If it has left to wait, a later pull gets it again', content: PROBLEM }
}

export const WORKER_ROUTES: readonly Route[] = [
  {
    method: 'POST',
    path: '/agents/{name}/jobs',
    need: 'peers',
    serve: ({ workers, maxBytes }, exchange, caller, { name }) =>
      exchange.body(maxBytes).then(() => workers.pull(exchange, caller, name)),
    api: {
      id: 'pullJob',
      summary: 'Host an agent and wait for a job',
      query: PARAMETERS.jobs,
      headers: [PREFER],
      responses: { ...JOB, 204: { description: 'No job yet' } }
    }
  },
  onAssignment('extend', { id: 'extendJob', summary: 'Extend the lease', query: PARAMETERS.extend, headers: [PREFER] }),
  {
    method: 'GET',
    path: '/agents/{name}/channel',
    need: 'peers',
    serve: ({ workers }, exchange, caller, { name }) => workers.openChannel(exchange, caller, name),
    api: { id: 'openChannel', summary: 'Host an agent over one WebSocket', responses: { 101: { description: 'Open' } } }
  },
  onAssignment('fetch', {
    id: 'fetchJob',
    summary: 'Get a job that was too large for its channel',
    responses: { ...JOB, ...OVER }
  }),
  onAssignment('working', { id: 'restartDuration', summary: 'Restart maxDuration' }),
  onAssignment('parts', { id: 'sendPart', summary: 'Send one part of a stream', query: PARAMETERS.parts, body: DATA }),
  onAssignment('postpone', {
    id: 'postponeJob',
    summary: 'Run the job later, without using a retry',
    body: json({ type: 'object', properties: { delay: { type: 'number' } }, required: ['delay'] })
  }),
  onAssignment('step', {
    id: 'beginStep',
    summary: 'Get the stored value or error of a step, or 204 if it has to run',
    query: PARAMETERS.step,
    required: ['name'],
    headers: [PREFER],
    responses: { ...STORED, 202: { description: 'The step waits for its uses. Ask again' } }
  }),
  onAssignment('store', {
    id: 'storeStep',
    summary: 'Store the value or error of a step',
    query: PARAMETERS.store,
    required: ['name'],
    body: DATA
  }),
  onAssignment('child', {
    id: 'runChild',
    summary: 'Submit a child and wait for its result, or get 204 and ask again',
    query: PARAMETERS.child,
    required: ['name'],
    headers: [PREFER],
    body: DATA,
    responses: STORED
  }),
  onAssignment('sleep', {
    id: 'sleep',
    summary: 'Sleep for a time, or until one',
    query: PARAMETERS.sleep,
    required: ['name'],
    headers: [PREFER],
    responses: { 200: ok('The sleep is over', ref('WaitOutcome')), ...WAITING }
  }),
  onAssignment('wait', {
    id: 'waitFor',
    summary: 'Wait for a notification',
    query: PARAMETERS.wait,
    required: ['name', 'for'],
    headers: [PREFER],
    responses: { 200: ok('The wait is over', ref('WaitOutcome')), ...WAITING }
  }),
  onAssignment('commands', {
    id: 'sendCommands',
    summary: "Send a handler's commands, and wait for its events",
    headers: [PREFER],
    body: json({ type: 'object', required: ['first', 'commands'] }),
    responses: { 200: ok('The events', { type: 'object' }), 204: { description: 'The attempt is over' }, ...OVER }
  }),
  onAssignment('progress', {
    id: 'reportProgress',
    summary: 'Store the progress of a replicated job',
    query: PARAMETERS.parts,
    body: DATA
  }),
  onAssignment('reply', { id: 'replyToJob', summary: 'Finish the job', body: DATA }),
  onAssignment('fail', { id: 'failJob', summary: 'Fail the job', body: json(ref('Failure')) })
]

/** The gateway that holds the assignment serves the request, in `assignment-actions.ts`. */
function onAssignment(action: JobAction, api: Omit<RouteDescription, 'responses'> & { responses?: object }): Route {
  return {
    method: 'POST',
    path: `/jobs/{id}/${action}`,
    // The id is opaque, and other gateways read it from the path as it was sent.
    decode: (id) => id,
    need: 'peers',
    serve: ({ workers, maxBytes }, exchange, caller, { id }) => workers.update(exchange, caller, id, action, maxBytes),
    api: { responses: UPDATED, ...api }
  }
}
