/** Names the messages of coordinated agents in their group's delivery log. */

import { parseId } from '../../../protocols/envelope/message/id.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'

/**
 * The names that the delivery log may have for a message. The first is the one to record.
 *
 * All agents of a group share the log, and a caller's id is unique only per agent, so the name includes the agent. That
 * holds for a UUIDv7 too, because a caller may supply one or forward a generated id.
 *
 * A log that 0.1.0 wrote has the name without the agent, so that name is looked up too. A replicated job has no such
 * record, and its time tells it from a later job that reuses its id.
 */
export function deliveryNames(agent: string, { message, job }: Inbound): [string, ...string[]] {
  if (job !== undefined) return [jobDeliveryName(agent, message)]
  const { source, id } = message
  return [`${source}#${encodeURIComponent(agent)} ${id}`, `${source} ${id}`]
}

export function jobDeliveryName(agent: string, { source, id, time }: Message): string {
  return `${source}#${encodeURIComponent(agent)} ${parseId(id) ? id : `${time}/${id}`}`
}
