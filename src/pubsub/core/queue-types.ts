/** The types of queue groups that appear in limits, events and statistics, and the policy that handlers share with them. */

import type { RetryPolicy } from '../../base/core/retry.ts'

/** How long last retries wait in a pool that has never succeeded, in ms. A few publications that fail may well be bad. */
export function lastRetryPatience(backlog: number): number {
  return backlog <= 5 ? 20_000 : Number.POSITIVE_INFINITY
}

/** A publisher sets no policy, so a handler may replace all of this one. */
export function publicationPolicy(maxRetries: number, retryDelay: number, maxRetryDelay?: number): RetryPolicy {
  return { strategy: 'exponential', maxRetries, retryDelay, maxRetryDelay, explicit: [] }
}

export interface QueueGroupLimits {
  /** Bounds of one group's backlog at one publisher. */
  readonly messages: number
  readonly bytes: number
  /**
   * ms for which a group outlasts its last matching member, for which a full backlog blocks a publication, and for which a
   * publication that all members decline waits for a member that has left.
   */
  readonly retention: number
  readonly maxRetries: number
  readonly maxCrashes: number
}

/** Tells a replay how its publication ended. `failure` is undefined if it was processed. Only the first call counts. */
export type Settled = (failure?: 'dead-lettered' | 'closed' | 'dropped') => void

export type QueueDropReason = 'backlog-full' | 'no-members' | 'member-lost' | 'closed' | 'evicted' | 'filtered' | 'lost'

export type QueueWaitReason = 'no-members' | 'backlog-full' | 'no-progress' | 'failing'

export interface QueueGroupStatus {
  /** Members that take work, and members that are ejected. */
  readonly active: number
  readonly ejected: number
  /** ms for which publications have waited without any being finished. */
  readonly stalledFor: number
  /** The members of some pattern fail every publication, and get only probes. */
  readonly isFailing: boolean
}
