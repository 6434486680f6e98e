/** Detects a message whose `source` names a host other than its sender. */

const SCHEME = 'phoenix://'

/** Extracts the PeerId from an agent's source, `phoenix://<PeerId>/<name>`. Returns undefined for other sources. */
function hostOf(source: string): string | undefined {
  if (!source.startsWith(SCHEME)) return undefined
  const slash = source.indexOf('/', SCHEME.length)
  return source.slice(SCHEME.length, slash < 0 ? undefined : slash)
}

/** Whether the source names a host other than the sending peer. */
export function isForged(source: string, peer: string): boolean {
  const host = hostOf(source)
  return host !== undefined && host !== peer
}
