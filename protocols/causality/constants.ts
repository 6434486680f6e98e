/** Identifiers and limits of the causality protocol. */

/** Protocol id for confirming and repairing causal order. Uses the `control` lane. */
export const CAUSALITY = '/phoenix/causality/1.0.0'

/** The kind of destination that a message was sent to. */
export const DestinationKind = {
  /** One host. */
  host: 0,
  /** The at-most-once subscriptions to a topic, over links. */
  topic: 1,
  /** The at-least-once subscriptions to a topic. They have separate streams, which other copies may overtake. */
  reliable: 2,
  /** The at-most-once subscriptions to a topic, by broadcast. The sender does not know the receivers. */
  broadcast: 3,
  /** `topic` and `reliable` together. */
  both: 4,
  /** `broadcast` and `reliable` together. */
  broadcastBoth: 5,
  /** The listed hosts that were sent a publication over links. Only a dependency has this kind. */
  linkRecipients: 6,
  /** Like `linkRecipients`, for at-least-once streams. */
  reliableRecipients: 7
} as const
export type DestinationKind = (typeof DestinationKind)[keyof typeof DestinationKind]

/** Link, reliable stream or broadcast. A receiver tracks a producer's progress separately for each path. */
export const DeliveryPath = {
  link: 0,
  reliable: 1,
  broadcast: 2
} as const
export type DeliveryPath = (typeof DeliveryPath)[keyof typeof DeliveryPath]

/** Returns the delivery path. For a publication with two paths, returns the at-most-once one. */
export function deliveryPathOf(kind: DestinationKind): DeliveryPath {
  if (kind === DestinationKind.reliable || kind === DestinationKind.reliableRecipients) return DeliveryPath.reliable
  return kind === DestinationKind.broadcast || kind === DestinationKind.broadcastBoth
    ? DeliveryPath.broadcast
    : DeliveryPath.link
}

/** Whether a publication takes both an at-most-once and an at-least-once path. */
export function isDualPath(kind: DestinationKind): boolean {
  return kind === DestinationKind.both || kind === DestinationKind.broadcastBoth
}

/** Whether the destination is a list of hosts. See `recipients.ts`. */
export function isRecipientList(kind: DestinationKind): boolean {
  return kind >= DestinationKind.linkRecipients
}

/** Whether the destination is a topic whose publisher knows every recipient, which excludes broadcasts. */
export function hasKnownRecipients(kind: DestinationKind): boolean {
  return kind === DestinationKind.topic || kind === DestinationKind.reliable || kind === DestinationKind.both
}

/**
 * Returns a publication's kind. `broadcast` selects broadcast or links, or is undefined without at-most-once subscribers.
 * `reliable` is true if there are at-least-once subscribers.
 */
export function publicationKind(broadcast: boolean | undefined, reliable: boolean): DestinationKind {
  if (broadcast === undefined) return DestinationKind.reliable
  if (reliable) return broadcast ? DestinationKind.broadcastBoth : DestinationKind.both
  return broadcast ? DestinationKind.broadcast : DestinationKind.topic
}

/** Maximum dependencies of one message. */
export const MAX_ENTRIES = 64
/** Maximum changes in one block. Leaves space for the original dependencies of a retransmitted message. */
export const MAX_CHANGES = 2 * MAX_ENTRIES
/** Table slots per stream direction. A sender holds 64 at a time and reuses released slots. */
export const MAX_SLOTS = 256
/**
 * Capacity of the change log, which saves encoders from scanning every dependency. Must be a power of two above
 * `MAX_ENTRIES`.
 */
export const LOG_SIZE = 128
/** Fits the longest topic, and any PeerId. */
export const MAX_NAME_BYTES = 768
/** Maximum statements in one frame. */
export const MAX_NUMBERS = 1024

/** Frame kinds. None consumes credit, because counted frames may be waiting for them. */
export const Kind = {
  /** Requests confirmation that a producer's messages were delivered up to a number. Body: statements. */
  ask: 0x10,
  /** Confirms delivery. Body: statements. */
  passed: 0x11,
  /** Reports a gap to the producer. Body: epoch, path, passed, number. */
  missing: 0x12,
  /** Declares that a range will never arrive. Body: epoch, path, previous, number − previous, dependencies. */
  fill: 0x13,
  /** The missing message is in flight. Body: epoch, path. */
  coming: 0x14,
  /** Asks a publisher for the time by the clock of its broadcasts. Body: token, first number. */
  clockQuery: 0x15,
  /** Body: the query's token, time. */
  clockAnswer: 0x16
} as const

/**
 * A recipient list is the destination of a dependency that names hosts instead of a topic. It concatenates a short tag
 * for each host. A host that shares a recipient's tag waits needlessly until the producer fills the number.
 */
const TAG_LENGTH = 4
/** Maximum hosts in one list. */
export const MAX_RECIPIENTS = MAX_NAME_BYTES / TAG_LENGTH

/** The last characters of a PeerId, which are uniformly distributed. */
export function tagOf(peer: string): string {
  return peer.slice(-TAG_LENGTH).padStart(TAG_LENGTH)
}

export function tagsIn(list: string): string[] {
  const tags: string[] = []
  for (let at = 0; at < list.length; at += TAG_LENGTH) tags.push(list.slice(at, at + TAG_LENGTH))
  return tags
}
