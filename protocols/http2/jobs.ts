/** The ids of the jobs of HTTP workers, and the calls that workers make about them. */

import * as f from '../envelope/control/fields.ts'
import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { parsePlain } from '../envelope/json/json.ts'
import { MeshError } from '../errors.ts'
import { type CallProtocol, type CallsOf, TEXT } from '../paged-groups/messages.ts'
import { type MemberTypes, parseMembers } from './members.ts'

const POOL = {
  agent: TEXT,
  types: f.optional(f.list(TEXT)),
  /** Those of `types` that are answered with parts. */
  streams: f.optional(f.list(TEXT)),
  idempotent: f.optional(f.flag),
  maxDuration: f.optional(f.count),
  /** The workers run their handlers through the route `commands`. */
  commands: f.optional(f.flag)
}

/** Pulls with equal values form one instance of the agent. Without `types`, it takes every type. */
export type PoolSpec = Readonly<f.MapShape<typeof POOL>>

const TICKET = f.map({
  ...POOL,
  /** The gateway that leased the job. */
  peer: TEXT,
  nonce: TEXT,
  /** The id of a replicated job. */
  job: f.optional(TEXT)
})

/** The content of a job's id. It is all that another gateway needs to find the job, or to take it over. */
export type JobTicket = Readonly<f.Infer<typeof TICKET>>

export function encodeTicket(ticket: JobTicket): string {
  return Buffer.from(JSON.stringify(ticket)).toString('base64url')
}

/** Returns undefined for any other text. */
export function parseTicket(id: string): JobTicket | undefined {
  try {
    return f.passthrough(TICKET).decode(JSON.parse(Buffer.from(id, 'base64url').toString()))
  } catch {
    return undefined
  }
}

const UPDATE = {
  /** With the query. */
  path: f.string,
  /** The headers `content-type` and `ce-phoenixdata`. */
  contentType: f.optional(f.string),
  dataForm: f.optional(f.string),
  /** How long the answer may be held back, in ms. */
  wait: f.optional(f.count),
  /** The calling gateway could take over the job. */
  canTake: f.optional(f.flag),
  /** The worker's channel now ends at the calling gateway, so the job should move there. */
  follows: f.optional(f.flag),
  /** Set for a sleep, a wait, or a step with `uses`. It identifies the call in a later `release`. */
  hold: f.optional(TEXT)
}

/** The worker has disconnected from a held `update`. */
const RELEASE = { hold: TEXT }

/** A worker's `POST /jobs/{id}/…`, which one gateway passes on to another. The call's body is that of the request. */
export type WorkerCall = CallsOf<{ update: typeof UPDATE }> & { readonly caller: string }

export type GatewayCall = WorkerCall | CallsOf<{ release: typeof RELEASE }>

/** The response to a `WorkerCall`. */
export interface WorkerAnswer {
  readonly status: number
  readonly contentType?: string | undefined
  readonly idempotencyKey?: string | undefined
  readonly body?: string | Uint8Array | undefined
}

export const WORKER_CALLS: CallProtocol<GatewayCall> = {
  id: '/phoenix/http-workers/1.0.0',
  subject: 'jobs of HTTP workers',
  fields: { update: UPDATE, release: RELEASE },
  outside: []
}

/** The body of `POST /jobs/{id}/fail`. */
export interface JobFailure {
  message?: string
  name?: string
  code?: string
  /** False gives a message up at once. */
  retry?: boolean
  /** Whether waiting can fix the failure. Without it and `delay`, its `name`, `code` and `step` decide. */
  transient?: boolean
  /** Time in ms before a message is retried. With `transient: true` it is the least delay. */
  delay?: number
  /** The step or child whose error ends the attempt. A retry runs it again. */
  step?: string
}

/** The JSON types of the members of a `JobFailure`. */
export const FAILURE_MEMBERS: MemberTypes = {
  message: 'string',
  name: 'string',
  code: 'string',
  retry: 'boolean',
  transient: 'boolean',
  delay: 'number',
  step: 'string'
}

/** Returns the delay in the body of `POST /jobs/{id}/postpone`. Throws `ERR_MALFORMED`. */
export function parsePostponement(body: Uint8Array, limit?: DecodeLimit): number {
  const { delay }: JobFailure = parseMembers('A postponement', { delay: 'number' }, body, limit)
  if (delay !== undefined) return delay
  throw new MeshError('ERR_MALFORMED', 'A postponement needs a delay in ms, as in {"delay": 30000}.')
}

/**
 * Returns the error in the body of `POST /jobs/{id}/store?failed=true`, with all its members. Throws `ERR_MALFORMED`.
 */
export function parseStepError(body: Uint8Array, limit?: DecodeLimit): object {
  const error = body.length === 0 ? undefined : parsePlain(body, limit)
  if (typeof (error as JobFailure | undefined)?.message === 'string') return error as object
  throw new MeshError(
    'ERR_MALFORMED',
    'The error of a step must be a JSON object with a "message", and any other members.'
  )
}

/** An empty body is a failure without details. Throws `ERR_MALFORMED`. */
export function parseFailure(body: Uint8Array, limit?: DecodeLimit): JobFailure {
  return parseMembers('A failure', FAILURE_MEMBERS, body, limit)
}
