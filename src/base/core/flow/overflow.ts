/**
 * The overflow strategies of mailboxes and subscriptions. Option types, validation, counters and CLI choices derive
 * from this file. A new strategy needs a name and a row here. A new way to drop also needs a case in `BoundedQueue`
 * and `Mailbox`, and a new destination one each in `Mailbox` and `LocalSubscription`.
 */

import type { Overflow } from './bounded-queue.ts'

/** What happens to a message when a mailbox or a subscription's queue is full. */
export type OverflowStrategy = 'reject' | 'drop-oldest' | 'drop-newest' | 'spill-to-disk' | 'redirect'

export interface OverflowRules {
  /** What the in-memory queue does with a message that does not fit. */
  readonly queue: Overflow
  /** Where a message goes after the queue has rejected it. */
  readonly divertTo: 'disk' | 'agent' | undefined
  /** Whether senders are slowed from the high watermark on. */
  readonly backpressure: boolean
  /** The counter of mailbox overflows. */
  readonly counter: 'refused' | 'droppedOldest' | 'droppedNewest' | 'spilled' | 'redirected'
}

export const OVERFLOW_RULES: Readonly<Record<OverflowStrategy, OverflowRules>> = {
  'drop-oldest': { queue: 'drop-oldest', divertTo: undefined, backpressure: false, counter: 'droppedOldest' },
  'drop-newest': { queue: 'drop-newest', divertTo: undefined, backpressure: false, counter: 'droppedNewest' },
  reject: { queue: 'reject', divertTo: undefined, backpressure: true, counter: 'refused' },
  'spill-to-disk': { queue: 'reject', divertTo: 'disk', backpressure: false, counter: 'spilled' },
  redirect: { queue: 'reject', divertTo: 'agent', backpressure: false, counter: 'redirected' }
}

export const OVERFLOW_STRATEGIES = Object.keys(OVERFLOW_RULES) as readonly OverflowStrategy[]
