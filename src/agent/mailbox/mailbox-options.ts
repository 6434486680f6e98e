/** Validates a handler's mailbox options and fills in the defaults. */

import { OVERFLOW_STRATEGIES } from '../../base/core/flow/overflow.ts'
import { queueLimitsOf } from '../../base/core/flow/queue-options.ts'
import type { QueueLimits } from '../../base/core/flow/watermarks.ts'
import { optionError } from '../../base/core/option-errors.ts'
import type { MailboxLimits } from '../../base/limits.ts'
import { partsOf } from '../../messaging/options/options.ts'
import type { MailboxOverflow, MailboxRedirect } from '../../messaging/types.ts'
import type { HandlerOptions, MailboxOptions } from '../types.ts'

/** Resolved mailbox options. */
export interface MailboxPlan {
  readonly overflow: MailboxOverflow
  readonly limits: QueueLimits
  readonly diversion: MailboxRedirect
}

const GROUP: MailboxRedirect = { name: undefined, peer: undefined, instance: undefined }
const KEYS = ['overflow', 'highWatermark', 'lowWatermark', 'maxQueue', 'redirect'] as const

/** Throws `ERR_CONFIG` naming the key. */
export function mailboxOf(options: HandlerOptions, { messages, bytes, ...marks }: MailboxLimits): MailboxPlan {
  const { overflow = 'reject', redirect, delivery } = options
  if (!OVERFLOW_STRATEGIES.includes(overflow))
    throw optionError('overflow', `must be one of ${OVERFLOW_STRATEGIES.join(', ')}`)
  if (overflow === 'redirect' && delivery === 'exactly-once')
    throw optionError(
      'overflow',
      "cannot be 'redirect' for an exactly-once handler, whose messages must stay with one instance"
    )
  if (redirect !== undefined && overflow !== 'redirect') throw optionError('redirect', "requires overflow: 'redirect'")
  const limits = queueLimitsOf(options, { ...marks, maxQueue: { messages, bytes } })
  return { overflow, limits, diversion: redirect === undefined ? GROUP : partsOf(redirect) }
}

export function withoutMailbox(options: HandlerOptions): Omit<HandlerOptions, keyof MailboxOptions> {
  const rest = { ...options }
  for (const key of KEYS) delete rest[key]
  return rest
}
