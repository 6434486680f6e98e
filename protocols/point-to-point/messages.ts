/** Decides which point-to-point messages are urgent, and which wait together. */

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

/** Whether the message is in causal or total order. A request never is, whatever its type implies. */
export function isOrdered({ routing, guarantee }: Pick<Message, 'routing' | 'guarantee'>): boolean {
  return (guarantee?.ordering ?? 'none') !== 'none' && routing?.pattern !== 'request-response'
}

/** Identifies the calling agent. The query of a source is left out, because an outside client chooses it freely. */
export function callerOf(source: string): string {
  const query = source.indexOf('?')
  return query < 0 ? source : source.slice(0, query)
}

/**
 * Names the items of a flow that wait in one line at their node. It is empty for replicated jobs and for acknowledged
 * ordered messages, whose order spans the node's agents.
 */
export function senderOf(attributes: Pick<Message, 'source' | 'routing' | 'guarantee'>): string {
  const { source, guarantee } = attributes
  const isShared = guarantee?.job !== undefined || (isOrdered(attributes) && guarantee?.mode !== 'at-most-once')
  return isShared ? '' : callerOf(source)
}
