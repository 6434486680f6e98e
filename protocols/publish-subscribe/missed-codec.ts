/** Encodes and decodes the notice that a queue group has missed publications. */

import * as b from '../envelope/control/binary-fields.ts'
import { MAX_MISSED_TOPICS, MAX_PEER_BYTES, MAX_QUEUE_BYTES, MAX_TOPIC_BYTES } from './constants.ts'

const MISSED = b.struct({
  reason: b.indexed(['retention', 'backlog-full', 'no-members', 'closed', 'publisher-gone']),
  /** 0 if the number is unknown. */
  messages: b.count,
  queue: b.text(MAX_QUEUE_BYTES),
  /** Empty for the sender. Another node may pass on the notice. */
  publisher: b.text(MAX_PEER_BYTES),
  /** Some of the topics, or patterns that stand for them. */
  topics: b.repeated(b.name(MAX_TOPIC_BYTES), MAX_MISSED_TOPICS)
})

export type Missed = Readonly<b.Infer<typeof MISSED>>

export const { encode: encodeMissed, decode: decodeMissed } = b.codecOf(MISSED)
