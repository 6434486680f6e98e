/** The calls of replicated topics, and their bodies. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import * as b from '../envelope/control/binary-fields.ts'
import { malformed } from '../paged-groups/fields.ts'
import type { CallProtocol } from '../paged-groups/messages.ts'
import { BatchWriter, readBatch } from '../publish-subscribe/codec.ts'
import { MAX_PEER_BYTES, MAX_TOPIC_BYTES } from '../publish-subscribe/constants.ts'
import { MAX_ENTRIES, MAX_ITEMS, MAX_WATCHED, REPLICATED_TOPICS } from './constants.ts'
import { CHANGE } from './fields.ts'
import type { Call, EntryChange, SplitPublication, StoredPublication, WatchedPattern } from './messages.ts'
import { MEMBER_REPORT, OPERATIONS } from './messages.ts'

export const TOPIC_CALLS: CallProtocol<Call> = {
  id: REPLICATED_TOPICS,
  subject: 'replicated topics',
  outside: [],
  fields: OPERATIONS
}

/** In place of a causal stamp, it marks a publication that has its caller's own id. */
export const OWN_ID: Uint8Array = Uint8Array.of(1)

/** Consecutive publications of one stored batch share their publisher, time and first sequence number. */
export function encodePublications(publications: readonly SplitPublication[]): Uint8Array {
  const capacity = publications.reduce((sum, { bytes }) => sum + bytes.length + 8, 1_024)
  const out = new ByteWriter(capacity)
  const batch = new BatchWriter({ compact: true, capacity })
  for (let at = 0; at < publications.length; ) {
    const { publisher, time, sequence: first } = publications[at]!
    for (let next = first; at < publications.length; at++, next++) {
      const one = publications[at]!
      if (one.sequence !== next || one.time !== time || one.publisher !== publisher) break
      batch.add(one.topic, one.bytes, undefined, one.head)
    }
    const [start, messages] = [batch.startFor([]), batch.messages()]
    out.text(publisher).number(time).number(first)
    out.number(start.length + messages.length)
    out.raw(start).raw(messages)
    batch.clear()
  }
  return out.view()
}

/** The messages may be views of `encoded`. Throws `ERR_MALFORMED`. */
export function decodePublications(encoded: Uint8Array): StoredPublication[] {
  const input = new ByteReader(encoded)
  const publications: StoredPublication[] = []
  while (!input.done) {
    const [publisher, time] = [input.text(MAX_PEER_BYTES), input.number()]
    let sequence = input.number()
    readBatch(input.bytes(input.left), (topic, bytes) => {
      if (publications.push({ sequence: sequence++, time, publisher, topic, bytes }) > MAX_ITEMS)
        throw malformed(`at most ${MAX_ITEMS} publications`)
    })
  }
  return publications
}

const WATCHED = b.struct({ pattern: b.text(MAX_TOPIC_BYTES), after: b.count, run: b.count })
const entries = b.codecOf(b.array<EntryChange>(CHANGE, MAX_ENTRIES))

export const { encode: encodeWatched, decode: decodeWatched } = b.codecOf(b.array<WatchedPattern>(WATCHED, MAX_WATCHED))
export const { encode: encodeMemberReport, decode: decodeMemberReport } = b.codecOf(MEMBER_REPORT)
export const decodeEntries = entries.decode

export function encodeEntries(changes: Iterable<EntryChange>): Uint8Array {
  return entries.encode([...changes])
}
