/** Names the messages of coordinated agents in their group's delivery log. */

import { parseId } from '../../../protocols/envelope/message/id.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'

export interface DeliveryNamer {
  /** The agent's name. */
  readonly name: string
  /** Whether a node of version 0.1.0 may host the agent too. */
  hasLegacyHost(): boolean
}

/**
 * The names that the delivery log may have for a message. The first is the one to record.
 *
 * All agents of a group share the log, and a caller's id is unique only per agent, so the name includes the agent. That
 * holds for a UUIDv7 too, because a caller may supply one or forward a generated id.
 *
 * Hosts of version 0.1.0 know only the name without it. They never get an exactly-once replicated job, whose time tells
 * it from a later job that reuses its id.
 */
export function deliveryNames(host: DeliveryNamer, inbound: Inbound): [string, ...string[]] {
  const { message } = inbound
  const { source, id } = message
  const plain = `${source} ${id}`
  const scope = `${source}#${encodeURIComponent(host.name)}`
  if (inbound.job !== undefined) return [jobDeliveryName(host.name, message)]
  return host.hasLegacyHost() ? [plain, `${scope} ${id}`] : [`${scope} ${id}`, plain]
}

export function jobDeliveryName(agent: string, { source, id, time }: Message): string {
  return `${source}#${encodeURIComponent(agent)} ${parseId(id) ? id : `${time}/${id}`}`
}
