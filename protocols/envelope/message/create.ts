/** Creates a message envelope with default attributes. */

import { newId } from './id.ts'
import type { Message } from './message.ts'
import { characteristicsOf } from './taxonomy.ts'
import { attributesOf, validateMessage } from './validate.ts'

/** The type of an ordinary message between agents. */
export const DEFAULT_TYPE = 'phoenix.agent.message.send'
/** The source of a message created outside an agent. Source and id together remain unique, as CloudEvents requires. */
const DEFAULT_SOURCE = 'urn:phoenix:anonymous'

/** The attributes of a new message. Omitted ones get defaults. */
export type MessageAttributes = Partial<Omit<Message, 'data' | 'specversion' | 'guarantee'>> & {
  /** `mode` defaults to the delivery mode of the message type. */
  guarantee?: Partial<NonNullable<Message['guarantee']>>
}

/**
 * Creates a message with a time-sortable id and the current time. Defaults for `guarantee.mode`, `guarantee.ordering`,
 * `routing.priority` and `qos.consistency` come from its type (see `characteristicsOf`). Explicit attributes take
 * precedence.
 *
 * Throws `ERR_INVALID_MESSAGE` naming the attribute that violates a CloudEvents rule.
 *
 * @param attributes `type` defaults to `'phoenix.agent.message.send'`, `source` to `'urn:phoenix:anonymous'`
 * @param now wall-clock time in ms, for the id and the time. Default: the system clock
 *
 * @example
 * const message = createMessage({ celsius: 21 }, {
 *   source: '/agents/thermometer', type: 'com.example.reading', subject: 'attic'
 * })
 */
export function createMessage<T>(data: T, attributes: MessageAttributes = {}, now: number = Date.now()): Message<T> {
  const { type = DEFAULT_TYPE, source = DEFAULT_SOURCE } = attributes
  const { id = newId(now), time = new Date(now).toISOString() } = attributes
  const { delivery, ordering, priority, consistency } = characteristicsOf(type)
  const message = attributesOf({
    ...attributes,
    specversion: '1.0',
    id,
    source,
    type,
    time,
    data,
    guarantee: { mode: delivery, ordering, ...given(attributes.guarantee) },
    routing: { priority, ...given(attributes.routing) },
    qos: { consistency, ...given(attributes.qos) }
  })
  return validateMessage(message) as Message<T>
}

function given<T extends object>(members: T | undefined): Partial<T> {
  return Object.fromEntries(Object.entries(members ?? {}).filter(([, value]) => value !== undefined)) as Partial<T>
}
