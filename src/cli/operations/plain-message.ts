import { toJson } from '../../../protocols/envelope/json/json.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'

const ATTRIBUTES = [
  ...(['specversion', 'id', 'source', 'type', 'subject', 'time', 'datacontenttype', 'dataschema'] as const),
  ...(['trace', 'causality', 'guarantee', 'routing', 'security', 'qos'] as const)
]

/** Converts a message, whose attributes may be lazy getters, to a plain object that can be serialised as JSON. */
export function toPlainMessage(message: Message): Record<string, unknown> {
  const members: Record<string, unknown> = {}
  for (const attribute of ATTRIBUTES) {
    if (message[attribute] !== undefined) members[attribute] = message[attribute]
  }
  return { ...members, data: toJson(message.data, '$.data').value }
}
