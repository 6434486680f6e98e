/** The types of queue groups that appear in limits, events and statistics. */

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
