/** Names the messages of coordinated agents in their group's delivery log. */

import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { parseId } from '../../../protocols/envelope/message/id.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { DeliveryNames } from '../../base/ports.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'

/**
 * All agents of a group share the log, and a caller's id is unique only per agent, so the names include the agent. That
 * holds for a UUIDv7 too, because a caller may supply one or forward a generated id.
 *
 * A log that 0.1.0 wrote has the name without the agent, so that name is looked up too. A replicated job has no such
 * record, and its time tells it from a later job that reuses its id.
 */
export function deliveryNames(agent: string, { message, job, attempt }: Inbound): DeliveryNames {
  if (job !== undefined) return jobDeliveryNames(agent, message, attempt)
  return { ...namesOf(agent, message, message.id, attempt), former: `${message.source} ${message.id}` }
}

export function jobDeliveryNames(agent: string, message: Message, attempt: number): DeliveryNames {
  const { id, time } = message
  return namesOf(agent, message, parseId(id) ? id : `${time}/${id}`, attempt)
}

/** Serials have a source of their own, so that the gaps between generated ids do not evict them. */
function namesOf(agent: string, message: Message, id: string, attempt: number): DeliveryNames {
  const source = `${message.source}#${encodeURIComponent(agent)}`
  const { serial, replayed } = (message as WireMessage).extra ?? {}
  const isFirstAttempt = attempt === 1 && replayed !== true
  return { delivery: `${source} ${id}`, serial: serial && `${source}#serial ${serial}`, isFirstAttempt }
}
