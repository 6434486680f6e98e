/** Error responses. */

import { MeshError } from '../../../protocols/errors.ts'
import { Media } from '../../../protocols/http2/constants.ts'
import { type Problem, problemOf } from '../../../protocols/http2/problem.ts'
import type { HttpExchange } from './exchange.ts'

export function refuse(exchange: HttpExchange, problem: Problem, headers: Record<string, string> = {}): undefined {
  if (problem.status === 413) exchange.reportTooLarge(problem.detail)
  const challenge: Record<string, string> = problem.status === 401 ? { 'www-authenticate': 'Bearer' } : {}
  exchange.answer(problem.status, { 'content-type': Media.problem, ...challenge, ...headers }, JSON.stringify(problem))
}

export function usageProblem(status: number, detail: string): Problem {
  return { ...problemOf(new MeshError('ERR_USAGE', detail)), status }
}
