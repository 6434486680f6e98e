/** Maps URL paths to the HTTP gateway's routes, and back. */

import { REPLICATED_PREFIX, type ReplicatedRoute, replicatedRouteOf } from './replicated-jobs.ts'

/** A route for callers. `type` is the optional last segment, which a plain call may use instead of `?type=`. */
export type Resource =
  | { readonly kind: 'messages' | 'requests' | 'streams'; readonly agent: string; readonly type?: string }
  | { readonly kind: 'topic'; readonly topic: string }
  | { readonly kind: 'agents' | 'health' }

export const JOB_ACTIONS = [
  'extend',
  'working',
  'parts',
  'progress',
  'reply',
  'fail',
  'postpone',
  'step',
  'store',
  'child',
  'sleep',
  'wait',
  'commands',
  'fetch'
] as const

export type JobAction = (typeof JOB_ACTIONS)[number]

/** Any route of the gateway. */
export type Route =
  | Resource
  | ReplicatedRoute
  | { readonly kind: 'jobs' | 'channel'; readonly agent: string }
  | { readonly kind: 'job'; readonly id: string; readonly action: JobAction }
  | { readonly kind: 'openapi' }

/** Returns undefined for an unknown path. Ignores the query string. */
export function routeOf(pathAndQuery: string): Route | undefined {
  const path = pathAndQuery.split('?', 1)[0]!
  if (path === '/openapi.json') return { kind: 'openapi' }
  if (path.startsWith(REPLICATED_PREFIX)) return replicatedRouteOf(path)
  const [, id, last] = /^\/jobs\/([^/]+)\/([^/]+)$/.exec(path) ?? []
  const action = JOB_ACTIONS.find((known) => known === last)
  if (action !== undefined) return { kind: 'job', id: id!, action }
  const [, name = '', kind] = /^\/agents\/([^/]+)\/(jobs|channel)$/.exec(path) ?? []
  const agent = decode(name)
  if (agent) return { kind: kind as 'jobs' | 'channel', agent }
  const [, parent = path, segment] = /^(\/agents\/[^/]+\/[^/]+)\/([^/]+)$/.exec(path) ?? []
  const resource = resourceOf(parent)
  if (segment === undefined) return resource
  const type = decode(segment)
  return type && resource && 'agent' in resource ? { ...resource, type } : undefined
}

const OF_AGENTS = new Set(['messages', 'requests', 'streams'])

/** Like `routeOf`, but only for the routes that take CloudEvents or report the node's state. */
export function resourceOf(pathAndQuery: string): Resource | undefined {
  const path = pathAndQuery.split('?', 1)[0]!
  if (path === '/healthz') return { kind: 'health' }
  if (path === '/agents') return { kind: 'agents' }
  const [root, collection, name = '', member, ...more] = path.split('/')
  const decoded = decode(name)
  if (root !== '' || !decoded || more.length > 0) return undefined
  if (collection === 'topics' && member === undefined) return { kind: 'topic', topic: decoded }
  if (collection !== 'agents' || member === undefined || !OF_AGENTS.has(member)) return undefined
  return { kind: member as 'messages', agent: decoded }
}

export function pathOf(kind: 'messages' | 'requests' | 'streams', agent: string): string {
  return `/agents/${encodeURIComponent(agent)}/${kind}`
}

function decode(segment: string): string | undefined {
  try {
    return decodeURIComponent(segment)
  } catch {
    return undefined
  }
}
