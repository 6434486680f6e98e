/** The only excuses for a loss, beside a `stop()` that rejected with a count for it. The summary counts their uses. */
export const PHYSICAL_LIMITS = {
  'last-copy': 'Data in memory ends with the last process that holds it, if that process has no peer to hand it to.',
  'separate-meshes':
    'Nodes that have not met cannot account for each other: a seed that no peer dials in its first seconds, nodes that have rejoined only each other, and the own agents of a node that has not joined.',
  'long-absence': 'A host that is silent for a minute cannot be told from a dead one, and is no longer waited for.',
  asleep: 'A sleeping host does nothing. It misses the rumours that expire meanwhile, and notices a lost lock late.',
  'crashed-publisher':
    'A publication that is on no disk ends with a crash of its publisher, and a subscriber that has not heard of it cannot miss it.',
  'crashed-subscriber':
    'A crash ends a subscription that is not durable, and the only copy of what an ended publisher has handed over.',
  'in-flight':
    'A subscription that is not durable cannot finish a publication that it has not heard of when it closes.',
  'unknown-subscription':
    'A publisher keeps nothing for a subscription or group that it has had no chance to learn of.',
  'unsaved-progress': 'After a crash or on a full disk, the publications that were finished last are repeated.',
  'unheard-progress':
    'A publication is repeated elsewhere if its holder, or the node that tracks it, is away when it is finished.',
  'clock-step':
    "Only timestamps can place a subscription among the entries of a publisher's earlier process, if the two never met."
} as const

export type PhysicalLimit = keyof typeof PHYSICAL_LIMITS
