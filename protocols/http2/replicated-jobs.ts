/** The paths, event ids and schedule bodies of the routes under `/replicated`. */

import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { MeshError } from '../errors.ts'
import { type MemberTypes, parseMembers } from './members.ts'

const JOB_ROUTES = ['result', 'events', 'cancel', 'retry'] as const
/** They are not under `/jobs`, where any segment may be the name of an agent or the id of a job. */
const MESH_ROUTES = [
  'schedules',
  'pauses',
  'limits',
  'holds',
  'counts',
  'failures',
  'retry-all',
  'cancel-all',
  'purge'
] as const

export type ReplicatedRoute =
  | { readonly kind: 'list' }
  | { readonly kind: 'submit'; readonly agent: string }
  | { readonly kind: 'record' | (typeof JOB_ROUTES)[number]; readonly agent: string; readonly id: string }
  | { readonly kind: 'notify'; readonly agent: string; readonly id: string; readonly name: string }
  | { readonly kind: (typeof MESH_ROUTES)[number] }
  | { readonly kind: 'schedule' | 'run' | 'pause'; readonly name: string }

export const REPLICATED_PREFIX = '/replicated/'

/** `path` starts with the prefix and has no query string. Returns undefined for an unknown path. */
export function replicatedRouteOf(path: string): ReplicatedRoute | undefined {
  const [collection, ...segments] = path.slice(REPLICATED_PREFIX.length).split('/')
  const names = segments.map(fromSegment)
  if (names.includes('') || names.length > 4) return undefined
  const [name, id, last, notification] = names
  if (notification !== undefined)
    return collection === 'jobs' && last === 'notify'
      ? { kind: 'notify', agent: name!, id: id!, name: notification }
      : undefined
  if (name === undefined) {
    const kind = collection === 'jobs' ? 'list' : MESH_ROUTES.find((each) => each === collection)
    return kind && { kind }
  }
  if (collection === 'pauses' && id === undefined) return { kind: 'pause', name }
  if (collection === 'schedules' && id === undefined) return { kind: 'schedule', name }
  if (collection === 'schedules' && id === 'run' && last === undefined) return { kind: 'run', name }
  if (collection !== 'jobs') return undefined
  if (id === undefined) return { kind: 'submit', agent: name }
  const kind = last === undefined ? 'record' : JOB_ROUTES.find((each) => each === last)
  return kind && { kind, agent: name, id }
}

export function jobPath(agent: string, id: string): string {
  return `${REPLICATED_PREFIX}jobs/${toSegment(agent)}/${toSegment(id)}`
}

/** Clients and proxies resolve the segments `.` and `..` even if they are percent-encoded, so these get a prefix. */
function toSegment(name: string): string {
  return name === '.' || name === '..' ? `@${name}` : encodeURIComponent(name)
}

/** Returns an empty string for an invalid escape. */
function fromSegment(segment: string): string {
  if (segment === '@.' || segment === '@..') return segment.slice(1)
  try {
    return decodeURIComponent(segment)
  } catch {
    return ''
  }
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
