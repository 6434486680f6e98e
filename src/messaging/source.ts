/** Formats and parses the CloudEvents `source` URI of an agent. */

/**
 * Returns `phoenix://<PeerId>/<percent-encoded name>`. `origin` is the source claimed by an external client that sends
 * through this agent.
 */
export function sourceOf(peer: string, agent: string, origin?: string): string {
  const source = `phoenix://${peer}/${encodeURIComponent(agent)}`
  return origin === undefined ? source : `${source}?source=${encodeURIComponent(origin)}`
}

/** The original source of a message that was forwarded or came through a gateway. */
export function originOf(source: string): string {
  const query = source.startsWith('phoenix://') ? source.indexOf('?source=') : -1
  return query < 0 ? source : decoded(source.slice(query + '?source='.length))
}

/** Whether the source is an external client that sends through a node. */
export function isForeign(source: string): boolean {
  return source.includes('?source=')
}

/** The peer and agent of a `phoenix://` source. */
export function authorOf(source: string): { peer: string; agent: string } {
  return { peer: source.slice(10, source.indexOf('/', 10)), agent: agentOf(source) }
}

/** The agent name of a `phoenix://` source. Other sources are returned unchanged. */
export function agentOf(source: string): string {
  if (!source.startsWith('phoenix://')) return source
  const query = source.indexOf('?')
  return decoded(source.slice(source.indexOf('/', 10) + 1, query < 0 ? undefined : query))
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}

/** The origin of messages that a gateway's proxy agent sends. */
export interface Origin {
  /** The source that the external sender declared. It is appended to the proxy agent's source. */
  readonly source?: string | undefined
  /** Number of hosts already crossed. */
  readonly hops?: number | undefined
}
