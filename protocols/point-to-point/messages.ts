/** Decides which point-to-point messages are urgent. */

import type { Message, Priority } from '../envelope/message/message.ts'

/** The priorities that have a flow and a queue of their own. */
export type Urgency = Exclude<Priority, 'normal'>

/** Returns undefined for normal priority and for ordered messages. Only a replicated job can be `'low'`. */
export function urgencyOf({ routing, guarantee }: Pick<Message, 'routing' | 'guarantee'>): Urgency | undefined {
  const priority = routing?.priority
  if (priority === 'low' && guarantee?.job !== undefined) return priority
  if (priority !== 'high' && priority !== 'critical') return undefined
  return (guarantee?.ordering ?? 'none') === 'none' ? priority : undefined
}
