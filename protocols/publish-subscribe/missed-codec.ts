/** Encodes and decodes the notice that a subscriber has missed publications. */

import { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { MAX_MISSED_TOPICS, MAX_PEER_BYTES, MAX_QUEUE_BYTES, MAX_TOPIC_BYTES } from './constants.ts'

/** Each is written as its index. */
const REASONS = ['unlogged', 'retention', 'stopped', 'backlog-full', 'no-members', 'closed', 'publisher-gone'] as const

/** A notice is for a log reader, for a queue group, or else for the at-least-once stream. */
export interface Missed {
  readonly reason: (typeof REASONS)[number]
  /** 0 if the number is unknown. */
  readonly messages: number
  /** The log reader's id, or 0. */
  readonly reader: number
  /** The name of the queue group, or empty. */
  readonly queue: string
  /** Empty for the sender. Another node may pass on the notice for a queue group. */
  readonly publisher: string
  /** Some of the topics. For a stream, each has the log number of its last missed publication. */
  readonly topics: readonly (readonly [topic: string, sequence: number])[]
}

export function encodeMissed({ reason, messages, reader, queue, publisher, topics }: Missed): Uint8Array {
  const writer = new ByteWriter().number(REASONS.indexOf(reason)).number(messages).number(reader)
  writer.text(queue).text(publisher)
  for (const [topic, sequence] of topics.slice(0, MAX_MISSED_TOPICS)) writer.text(topic).number(sequence)
  return writer.finish()
}

/** Throws `ERR_MALFORMED`. */
export function decodeMissed(body: Uint8Array): Missed {
  const from = new ByteReader(body)
  const reason = REASONS[from.number(REASONS.length - 1)]!
  const [messages, reader] = [from.number(), from.number()]
  const [queue, publisher] = [from.text(MAX_QUEUE_BYTES), from.text(MAX_PEER_BYTES)]
  const topics: [string, number][] = []
  while (!from.done && topics.length < MAX_MISSED_TOPICS) topics.push([from.text(MAX_TOPIC_BYTES, 1), from.number()])
  from.end()
  return { reason, messages, reader, queue, publisher, topics }
}
