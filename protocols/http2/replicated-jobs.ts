/** The paths, event ids and schedule bodies of the routes under `/replicated`. */

import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { MeshError } from '../errors.ts'
import { type MemberTypes, parseMembers } from './members.ts'
import { decodeSegment } from './percent-encoding.ts'

export const REPLICATED_PREFIX = '/replicated/'

export function jobPath(agent: string, id: string): string {
  return `${REPLICATED_PREFIX}jobs/${toSegment(agent)}/${toSegment(id)}`
}

/** Clients and proxies resolve the segments `.` and `..` even if they are percent-encoded, so these get a prefix. */
function toSegment(name: string): string {
  return name === '.' || name === '..' ? `@${name}` : encodeURIComponent(name)
}

/** Returns an empty string for an invalid escape. */
export function fromSegment(segment: string): string {
  return segment === '@.' || segment === '@..' ? segment.slice(1) : decodeSegment(segment)
}

/** A client's position in the events of a job. */
export interface JobEventId {
  /** The sequence number of the last progress value. */
  readonly sequence: number
  /** The event was the job's final state. */
  readonly final: boolean
}

export function formatJobEventId({ sequence, final }: JobEventId): string {
  return final ? `${sequence}.final` : String(sequence)
}

/** Throws `ERR_MALFORMED`. */
export function parseJobEventId(text: string): JobEventId {
  const [, digits, final] = /^(\d{1,9})(\.final)?$/.exec(text) ?? []
  if (digits !== undefined) return { sequence: Number(digits), final: final !== undefined }
  const message = `The last-event-id ${JSON.stringify(text)} is not the id of a job's event. Omit it to read all events.`
  throw new MeshError('ERR_MALFORMED', message)
}

export const SCHEDULE_MEMBERS: MemberTypes = {
  cron: 'string',
  agent: 'string',
  timezone: 'string',
  overlap: 'string',
  data: 'any',
  type: 'string',
  key: 'string',
  priority: 'string',
  ttl: 'number',
  delivery: 'string',
  maxRetries: 'number',
  retryStrategy: 'string',
  retryDelay: 'number',
  maxRetryDelay: 'number',
  retryFor: 'number',
  tenant: 'string',
  budget: 'object'
}

/** Checks only the names and types of the members. `Jobs.schedule()` checks their values. Throws `ERR_MALFORMED`. */
export function parseSchedule(body: Uint8Array, limit?: DecodeLimit): object {
  return parseMembers('A schedule', SCHEDULE_MEMBERS, body, limit)
}
