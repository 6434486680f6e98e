/** Decides which point-to-point messages are urgent. */

import type { Message, Priority } from '../envelope/message.ts'

/** The priorities that let a message overtake queued messages. */
export type Urgency = Extract<Priority, 'high' | 'critical'>

/** Returns undefined for lower priorities and for ordered messages. */
export function urgencyOf({ routing, guarantee }: Pick<Message, 'routing' | 'guarantee'>): Urgency | undefined {
  const priority = routing?.priority
  if (priority !== 'high' && priority !== 'critical') return undefined
  return (guarantee?.ordering ?? 'none') === 'none' ? priority : undefined
}
