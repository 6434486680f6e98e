/** Encodes and decodes queue group assignments and reports. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import { codecOf } from '../envelope/control/binary-fields.ts'
import { MAX_PEER_BYTES, MAX_TOPIC_BYTES } from './constants.ts'
import { type AssignedMessage, QUEUE_REPORT, type QueueAssignment } from './messages.ts'

/** A mode is written as its index. */
const MODES = ['work', 'empty', 'probe', 'handover'] as const
/** Added to the mode if each message is followed by its publisher. */
const WITH_PUBLISHERS = 4

export function encodeAssignment({ session, member, round, mode, messages }: QueueAssignment): Uint8Array {
  const flag = messages.some(({ publisher }) => publisher !== undefined) ? WITH_PUBLISHERS : 0
  const writer = new ByteWriter(512)
    .number(session)
    .number(member)
    .number(round)
    .number(MODES.indexOf(mode) + flag)
  for (const { tag, redeliveries, topic, bytes, publisher = '' } of messages) {
    writer.number(tag).number(redeliveries).text(topic).bytes(bytes)
    if (flag > 0) writer.text(publisher)
  }
  return writer.finish()
}

/** Copies the messages out of `body`. Throws `ERR_MALFORMED`. */
export function decodeAssignment(body: Uint8Array): QueueAssignment {
  const reader = new ByteReader(body)
  const [session, member, round] = [reader.number(), reader.number(), reader.number()]
  const flagged = reader.number(WITH_PUBLISHERS + MODES.length - 1)
  const mode = MODES[flagged % WITH_PUBLISHERS]!
  const messages: AssignedMessage[] = []
  while (!reader.done) {
    const message = {
      tag: reader.number(),
      redeliveries: reader.number(),
      topic: reader.text(MAX_TOPIC_BYTES),
      bytes: new Uint8Array(reader.bytes(body.length))
    }
    const publisher = flagged >= WITH_PUBLISHERS ? reader.text(MAX_PEER_BYTES) : ''
    messages.push(publisher === '' ? message : { ...message, publisher })
  }
  return { session, member, round, mode, messages }
}

export const { encode: encodeReport, decode: decodeReport } = codecOf(QUEUE_REPORT)
