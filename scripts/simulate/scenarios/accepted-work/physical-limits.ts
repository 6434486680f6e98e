/** The only excuses for a loss, beside a `stop()` that rejected with a count for it. The summary counts their uses. */
export const PHYSICAL_LIMITS = {
  'last-copy': 'Data in memory ends with the last process that holds it, if that process has no peer to hand it to.',
  'separate-meshes':
    'Nodes that have not met cannot account for each other: a seed that no peer dials in its first seconds, nodes that have rejoined only each other, and the own agents of a node that has not joined.',
  'long-absence': 'A host that is silent for a minute cannot be told from a dead one, and is no longer waited for.',
  asleep: 'A sleeping host does nothing. It misses the rumours that expire meanwhile, and notices a lost lock late.'
} as const

export type PhysicalLimit = keyof typeof PHYSICAL_LIMITS
