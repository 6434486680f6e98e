/** The only excuses for a loss, beside a `stop()` that rejected with a count for it. The summary counts their uses. */
export const PHYSICAL_LIMITS = {
  'last-copy': 'Data in memory ends with the last process that holds it, if that process has no peer to hand it to.',
  'separate-meshes':
    'A seed that remembers no running peer is a mesh of its own until a peer dials it. So are nodes that have rejoined only each other.',
  'long-absence': 'A host that is silent for a minute cannot be told from a dead one, and is no longer waited for.',
  asleep: 'A sleeping host does nothing. It misses the rumours that expire meanwhile, and notices a lost lock late.'
} as const

export type PhysicalLimit = keyof typeof PHYSICAL_LIMITS
