/** Encodes and decodes the notice that a subscriber has missed publications. */

import * as b from '../envelope/control/binary-fields.ts'
import { MAX_MISSED_TOPICS, MAX_PEER_BYTES, MAX_QUEUE_BYTES, MAX_TOPIC_BYTES } from './constants.ts'

const MISSED = b.struct({
  reason: b.indexed(['unlogged', 'retention', 'stopped', 'backlog-full', 'no-members', 'closed', 'publisher-gone']),
  /** 0 if the number is unknown. */
  messages: b.count,
  /** The log reader's id, or 0. */
  reader: b.count,
  /** The name of the queue group, or empty. */
  queue: b.text(MAX_QUEUE_BYTES),
  /** Empty for the sender. Another node may pass on the notice for a queue group. */
  publisher: b.text(MAX_PEER_BYTES),
  /** Some of the topics. For a stream, each has the log number of its last missed publication. */
  topics: b.repeated(b.pair(b.name(MAX_TOPIC_BYTES), b.count), MAX_MISSED_TOPICS)
})

/** A notice is for a log reader, for a queue group, or else for the at-least-once stream. */
export type Missed = Readonly<b.Infer<typeof MISSED>>

export const { encode: encodeMissed, decode: decodeMissed } = b.codecOf(MISSED)
