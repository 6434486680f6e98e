/**
 * A member of a queue group may be unable to reach the leader. A publisher that knows the group then reserves its start,
 * and the group's first position begins there. A reservation is a consumer without members, which does not hold the log.
 */

import type { QueuePattern, Section } from '../../../../protocols/replicated-topics/messages.ts'
import { covers } from '../../../base/core/topic-pattern.ts'
import type { Consumer, TopicTable } from '../core/topic-table.ts'

const KEY_START = '["reserved",'

export function isReservation({ key }: Consumer): boolean {
  return key.startsWith(KEY_START)
}

/** Whether a position or a reservation already keeps the group's place for the pattern. */
export function hasPlace({ queues }: TopicTable, [queue, pattern]: QueuePattern): boolean {
  return (queues.get(queue) ?? new Set()).values().some((one) => covers(one.pattern, pattern))
}

/** Whether a position has taken over all that the reservation stands for. */
export function isTakenOver({ queues }: TopicTable, { queue, pattern, start }: Consumer): boolean {
  const isHeir = (one: Consumer): boolean => !isReservation(one) && one.start <= start && covers(one.pattern, pattern)
  return queues.get(queue)!.values().some(isHeir)
}

/** The sections that create a reservation at the end of the log. */
export function reserve([queue, pattern]: QueuePattern): Section[] {
  const names = { consumer: JSON.stringify(['reserved', queue, pattern]), member: 'reserving' }
  return [
    { kind: 'attach', ...names, name: '', pattern, queue, durable: false, after: undefined },
    { kind: 'detach', ...names, forget: false }
  ]
}
