/** The ids of the jobs of HTTP workers, and the calls that workers make about them. */

import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { MeshError } from '../errors.ts'
import { isCount, isFlag, isText, optional } from '../paged-groups/fields.ts'
import type { CallProtocol } from '../paged-groups/messages.ts'
import { type MemberTypes, parseMembers } from './members.ts'

/** Pulls with equal values form one instance of the agent. Without `types`, it takes every type. */
export interface PoolSpec {
  readonly agent: string
  readonly types?: readonly string[] | undefined
  /** Those of `types` that are answered with parts. */
  readonly streams?: readonly string[] | undefined
  readonly idempotent?: boolean | undefined
  readonly maxDuration?: number | undefined
}

/** The content of a job's id. It is all that another gateway needs to find the job, or to take it over. */
export interface JobTicket extends PoolSpec {
  /** The gateway that leased the job. */
  readonly peer: string
  readonly nonce: string
  /** The id of a replicated job. */
  readonly job?: string | undefined
}

const TEXTS = optional((list) => Array.isArray(list) && list.every(isText))
const TICKET_FIELDS = {
  peer: isText,
  nonce: isText,
  agent: isText,
  job: optional(isText),
  types: TEXTS,
  streams: TEXTS,
  idempotent: optional(isFlag),
  maxDuration: optional(isCount)
}

export function encodeTicket(ticket: JobTicket): string {
  return Buffer.from(JSON.stringify(ticket)).toString('base64url')
}

/** Returns undefined for any other text, such as an id that 0.2.0 has issued. */
export function parseTicket(id: string): JobTicket | undefined {
  try {
    const ticket = JSON.parse(Buffer.from(id, 'base64url').toString())
    if (Object.entries(TICKET_FIELDS).every(([name, check]) => check(ticket[name]))) return ticket
  } catch {}
  return undefined
}

/** A worker's `POST /jobs/{id}/…`, which one gateway passes on to another. The call's body is that of the request. */
export interface WorkerCall {
  readonly op: 'update'
  readonly caller: string
  /** With the query. */
  readonly path: string
  /** The headers `content-type` and `ce-phoenixdata`. */
  readonly contentType: string | undefined
  readonly dataForm: string | undefined
  /** How long the answer may be held back, in ms. */
  readonly wait: number | undefined
  /** The calling gateway could take over the job. */
  readonly canTake?: boolean
}

/** The response to a `WorkerCall`. */
export interface WorkerAnswer {
  readonly status: number
  readonly contentType?: string | undefined
  readonly idempotencyKey?: string | undefined
  readonly body?: string | Uint8Array | undefined
}

const isString = (value: unknown): boolean => typeof value === 'string'

export const WORKER_CALLS: CallProtocol<WorkerCall> = {
  id: '/phoenix/http-workers/1.0.0',
  subject: 'jobs of HTTP workers',
  fields: {
    update: {
      path: isString,
      contentType: optional(isString),
      dataForm: optional(isString),
      wait: optional(isCount),
      canTake: optional(isFlag)
    }
  },
  outside: []
}

/** The body of `POST /jobs/{id}/fail`. */
export interface JobFailure {
  message?: string
  name?: string
  code?: string
  /** False gives a message up at once. */
  retry?: boolean
  /** Time in ms before a message is retried. */
  delay?: number
}

/** The JSON types of the members of a `JobFailure`. */
export const FAILURE_MEMBERS: MemberTypes = {
  message: 'string',
  name: 'string',
  code: 'string',
  retry: 'boolean',
  delay: 'number'
}

/** Returns the delay in the body of `POST /jobs/{id}/postpone`. Throws `ERR_MALFORMED`. */
export function parsePostponement(body: Uint8Array, limit?: DecodeLimit): number {
  const { delay }: JobFailure = parseMembers('A postponement', { delay: 'number' }, body, limit)
  if (delay !== undefined) return delay
  throw new MeshError('ERR_MALFORMED', 'A postponement needs a delay in ms, as in {"delay": 30000}.')
}

/** An empty body is a failure without details. Throws `ERR_MALFORMED`. */
export function parseFailure(body: Uint8Array, limit?: DecodeLimit): JobFailure {
  return parseMembers('A failure', FAILURE_MEMBERS, body, limit)
}
