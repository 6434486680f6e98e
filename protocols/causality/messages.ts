/** Types of causal stamps and of the causality protocol's frames. */

import * as b from '../envelope/control/binary-fields.ts'
import { DeliveryPath, type DestinationKind } from './constants.ts'

/** A causal predecessor: message `number`, which the producer sent to the destination. */
export interface Dependency {
  readonly kind: DestinationKind
  /** A PeerId, a topic or a recipient list. */
  readonly destination: string
  /** A PeerId. */
  readonly producer: string
  /** The producer's incarnation. Increases with each restart. */
  readonly epoch: number
  readonly number: number
}

/** A dependency in a sender's history. The object is reused as its number advances. */
export interface HeldDependency extends Dependency {
  /** Index in every stream's table: unique among held dependencies and below 256. -1 after release. */
  readonly slot: number
  /** Log position of the last change. -1 after release. */
  readonly changed: number
}

/**
 * Ring buffer of recent dependency changes; change `i` is at `i % 128`. Each of the last `steady` changes came `period`
 * changes after the previous one to the same dependency and raised it by `growth`. Round-robin sending produces this
 * pattern.
 */
export interface ChangeLog {
  readonly count: number
  readonly ring: readonly HeldDependency[]
  readonly steady: number
  readonly period: number
  readonly growth: number
}

/** A message's position in causal order. */
export interface Stamp {
  /** The sender's incarnation. */
  readonly epoch: number
  /** Starts at 1. One sequence covers all of the sender's causal messages. */
  readonly number: number
  /** Number of the sender's previous message to the same host. 0 if there is none, and for publications. */
  readonly previous: number
}

/** A stamp to be written. */
export interface OutgoingStamp extends Stamp {
  /** The message's causal predecessors. */
  readonly dependencies: readonly HeldDependency[]
  /** The change log, if `dependencies` is the whole history. Undefined for a subset, which must be scanned. */
  readonly log: ChangeLog | undefined
  /** The dependency that `previous` already implies. */
  readonly own: HeldDependency | undefined
  /** For a retransmission: the original dependencies on the receiver. Always written in full. */
  readonly again: readonly Dependency[]
}

/** A decoded dependency. The object is reused until its slot is redefined. */
export interface HeardDependency extends Dependency {
  readonly number: number
  /** Per-slot cache for the reader, which avoids a lookup for each message. */
  role: number
  entry: unknown
  source: unknown
}

/** A decoded stamp. The next stamp on the stream overwrites it. */
export interface IncomingStamp extends Stamp {
  /** The first `count` elements are the changes since the previous stamp. */
  readonly changes: readonly HeardDependency[]
  readonly count: number
  /** True if it repeats the last non-empty stamp with higher numbers. */
  readonly repeats: boolean
  /** Number of changes in the last non-empty stamp. */
  readonly told: number
  /** The reader's cached state for the sender. */
  source: unknown
  /** Set by the reader if repeats can be processed lazily by `keeper`. Cleared by the next explicit change. */
  elsewhere: boolean
  /** Processes deferred repeats. Called before the changes are overwritten. */
  keeper: Keeper | undefined
}

export interface Keeper {
  settle(): void
}

/** A producer's messages up to a number. */
export interface Statement {
  readonly producer: string
  readonly epoch: number
  readonly number: number
}

export const PATH = b.indexed<DeliveryPath>([DeliveryPath.link, DeliveryPath.reliable, DeliveryPath.broadcast])
export const MISSING = b.struct({ epoch: b.count, way: PATH, passed: b.count, number: b.count })

/** A gap on one path: everything up to `passed` has arrived, and `number` is awaited. */
export type Missing = Readonly<b.Infer<typeof MISSING>>

export const CLOCK_QUERY = b.struct({ token: b.count, first: b.count })
export const CLOCK_ANSWER = b.struct({ token: b.count, time: b.count })

/** Concerns the publisher's broadcasts from the sequence number `first` on. */
export type ClockQuery = Readonly<b.Infer<typeof CLOCK_QUERY>>
/** `time` minus the timestamp of each of those broadcasts is at least its age, in ms. */
export type ClockAnswer = Readonly<b.Infer<typeof CLOCK_ANSWER>>

/**
 * Declares that the numbers in (`previous`, `number`] will not arrive. The range keeps those messages' dependencies.
 */
export interface Fill {
  readonly epoch: number
  readonly way: DeliveryPath
  readonly previous: number
  readonly number: number
  readonly dependencies: readonly Dependency[]
}
