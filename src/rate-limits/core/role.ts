/** What the owner and the other participants of a rate limit have in common. */

import type { Ask, Bucket, Grant, RateMessage } from '../../../protocols/rate-limits/messages.ts'
import type { Sink } from '../../base/core/machine.ts'
import type { BucketTable } from './bucket-table.ts'
import type { LeaseBucketOptions, LeaseEffect } from './lease-types.ts'
import type { LimitParticipants } from './limit-participants.ts'

/** The state of a node that outlasts a change of the owner. */
export interface LimitState {
  readonly self: string
  readonly options: LeaseBucketOptions
  readonly table: BucketTable
  readonly participants: LimitParticipants
  /** Grants for this node's own requests that have yet to be applied. */
  readonly grants: Grant[]
  /** Merges another node's buckets into the table. Returns true if that changed any. */
  readonly merge: (buckets: readonly Bucket[]) => boolean
  isSettled: boolean
  isLeaving: boolean
}

/** A node takes a new role whenever the owner or the session changes, and then repeats its unanswered asks. */
export interface Role {
  /** The largest request that the owner can grant. */
  readonly reach: number
  /** Whether asks are being answered from the limit's history. */
  readonly isReady: boolean
  /** Whether a stop would lose nothing that a reachable participant could take. */
  readonly isHandedOver: boolean
  /** When the role next has work, as of the last `flush`. */
  readonly wakeAt: number
  /** Whether the live participant has all of this node's buckets, or gets them from the owner. */
  isCopiedTo(peer: string): boolean
  /** Submits this node's own ask. */
  ask(ask: Ask): void
  receive(from: string, message: RateMessage, now: number): void
  /** Sends the frames that are due. */
  flush(now: number, sink: Sink<LeaseEffect>): void
}
