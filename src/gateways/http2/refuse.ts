/** Error responses. */

import { MeshError } from '../../../protocols/errors.ts'
import { Media } from '../../../protocols/http2/constants.ts'
import { EVENT_STREAM_HEADERS } from '../../../protocols/http2/event-stream.ts'
import { type Problem, problemOf } from '../../../protocols/http2/problem.ts'
import type { HttpExchange } from './listener/exchange.ts'

const ADVICE: Record<number, object> = { 401: { 'www-authenticate': 'Bearer' }, 503: { 'retry-after': '1' } }

export function refuse(exchange: HttpExchange, problem: Problem, headers: Record<string, string> = {}): undefined {
  if (isOutage(problem) && isReconnecting(exchange)) {
    // An EventSource gives up for good on an error status, but reconnects after a stream that has closed.
    exchange.answer(200, EVENT_STREAM_HEADERS, `: ${JSON.stringify(problem)}\n\n`)
    return
  }
  if (problem.status === 413) exchange.reportTooLarge(problem.detail)
  const advice = ADVICE[problem.status]
  exchange.answer(problem.status, { 'content-type': Media.problem, ...advice, ...headers }, JSON.stringify(problem))
}

/** A node that started during an outage of the voters has not heard of a control plane yet. */
function isOutage({ status, code }: Problem): boolean {
  return (status >= 502 && status <= 504) || code === 'ERR_NO_CONSENSUS'
}

function isReconnecting({ method, headers }: HttpExchange): boolean {
  return method === 'GET' && headers['accept'] === Media.events && headers['last-event-id'] !== undefined
}

export function usageProblem(status: number, detail: string): Problem {
  return { ...problemOf(new MeshError('ERR_USAGE', detail)), status }
}
