/** Encodes and decodes queue group assignments and reports. */

import { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { MAX_TOPIC_BYTES } from './constants.ts'
import type { AssignedMessage, QueueAssignment, QueueOutcome, QueueReport } from './messages.ts'

// Each of these is written as its index.
const MODES = ['work', 'empty', 'probe', 'handover'] as const
const STATES = ['active', 'draining', 'closed', 'unread'] as const
const OUTCOMES = ['done', 'returned', 'failed', 'declined', 'held', 'interrupted'] as const

/** `isCounted` is false for a member that reads the redeliveries as a flag. */
export function encodeAssignment(
  { session, member, round, mode, messages }: QueueAssignment,
  isCounted = true
): Uint8Array {
  const writer = new ByteWriter(512).number(session).number(member).number(round).number(MODES.indexOf(mode))
  for (const { tag, redeliveries, topic, bytes } of messages) {
    writer
      .number(tag)
      .number(isCounted ? redeliveries : Math.min(redeliveries, 1))
      .text(topic)
      .bytes(bytes)
  }
  return writer.finish()
}

/** Copies the messages out of `body`. Throws `ERR_MALFORMED`. */
export function decodeAssignment(body: Uint8Array): QueueAssignment {
  const reader = new ByteReader(body)
  const [session, member, round] = [reader.number(), reader.number(), reader.number()]
  const mode = MODES[reader.number(MODES.length - 1)]!
  const messages: AssignedMessage[] = []
  while (!reader.done) {
    messages.push({
      tag: reader.number(),
      redeliveries: reader.number(),
      topic: reader.text(MAX_TOPIC_BYTES),
      bytes: new Uint8Array(reader.bytes(body.length))
    })
  }
  return { session, member, round, mode, messages }
}

export function encodeReport({ session, member, round, state, want, complete, outcomes }: QueueReport): Uint8Array {
  const writer = new ByteWriter(64).number(session).number(member).number(round)
  writer.number(STATES.indexOf(state)).number(want).number(Number(complete))
  for (const [tag, outcome] of outcomes) writer.number(tag).number(OUTCOMES.indexOf(outcome))
  return writer.finish()
}

/** Throws `ERR_MALFORMED`. */
export function decodeReport(body: Uint8Array): QueueReport {
  const reader = new ByteReader(body)
  const [session, member, round] = [reader.number(), reader.number(), reader.number()]
  const state = STATES[reader.number(STATES.length - 1)]!
  const [want, complete] = [reader.number(), reader.number(1) === 1]
  const outcomes: [number, QueueOutcome][] = []
  while (!reader.done) outcomes.push([reader.number(), OUTCOMES[reader.number(OUTCOMES.length - 1)]!])
  return { session, member, round, state, want, complete, outcomes }
}
