/** A route of the HTTP/2 gateway. */
export type Resource =
  | { readonly kind: 'messages' | 'requests' | 'streams'; readonly agent: string }
  | { readonly kind: 'topic'; readonly topic: string }
  | { readonly kind: 'agents' | 'health' }

const OF_AGENTS = new Set(['messages', 'requests', 'streams'])

/** Returns undefined for an unknown path. Ignores the query string. */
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
