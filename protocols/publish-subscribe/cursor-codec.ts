/** The frames between a publisher's cursors and the subscriptions that read its log. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import * as b from '../envelope/control/binary-fields.ts'
import { MAX_BATCH_MESSAGES } from './constants.ts'
import { LOG_HEADER, NOTICE, SEEK } from './messages.ts'

const SPAN = b.struct({
  first: b.integer(1),
  count: b.integer(1, MAX_BATCH_MESSAGES),
  /** The publisher's wall-clock ms. */
  time: b.count,
  /** Each subscription's id, and how far before `first` the previous entry for it lies. */
  cursors: b.list(b.pair(b.count, b.integer(1)))
})
/** Consecutive entries of one topic, and the subscriptions that they are for. */
export type Span = Readonly<b.Infer<typeof SPAN>>

const ENTRIES = b.struct({
  /** Omitted if it differs from the link's previous one only in the end of the latest run. */
  header: b.optional(LOG_HEADER),
  serial: b.count,
  /** False if the entries were read from the log. */
  isLive: b.flag,
  spans: b.list(SPAN, MAX_BATCH_MESSAGES)
})
/** The start of an `entries` frame. A batch with the messages of its spans follows. */
export type Entries = Readonly<b.Infer<typeof ENTRIES>>

export function encodeEntries(entries: Entries, batch: Uint8Array): Uint8Array {
  const writer = new ByteWriter(batch.length + 128)
  ENTRIES.write(writer, entries)
  return writer.raw(batch).view()
}

/** `batch` is a view into `body`. Throws `ERR_MALFORMED`. */
export function decodeEntries(body: Uint8Array): { entries: Entries; batch: Uint8Array } {
  const reader = new ByteReader(body)
  return { entries: ENTRIES.read(reader), batch: reader.rest() }
}

const NOTICES = b.struct({ header: LOG_HEADER, notices: b.list(NOTICE) })
export type CursorNotices = Readonly<b.Infer<typeof NOTICES>>
export const { encode: encodeNotices, decode: decodeNotices } = b.codecOf(NOTICES)

/** The newest entry that may match a subscription, the run that wrote it, and how many it has yet to be sent. */
const BACKLOG = b.struct({ id: b.count, last: b.count, run: b.count, messages: b.count })
export type CursorBacklog = Readonly<b.Infer<typeof BACKLOG>>

const BACKLOGS = b.struct({ session: b.count, backlogs: b.list(BACKLOG) })
export type CursorBacklogs = Readonly<b.Infer<typeof BACKLOGS>>
export const { encode: encodeBacklogs, decode: decodeBacklogs } = b.codecOf(BACKLOGS)

const CURSOR_ACK = b.struct({
  id: b.count,
  /** `paused`: the subscription's queue is full. `idle`: nothing reads it either, so the log need not wait for it. */
  state: b.indexed(['reading', 'paused', 'idle']),
  /** The last entry that has reached its queue. */
  received: b.count,
  /** The entries up to this one no longer count as its backlog. */
  position: b.count,
  /** The entries since its last acknowledgement that its access rules have refused. */
  refused: b.list(b.count, MAX_BATCH_MESSAGES)
})
export type CursorAck = Readonly<b.Infer<typeof CURSOR_ACK>>

const ACKS = b.struct({
  /** The serial of the last `entries` frame that has arrived, and of the last that causal order has released. */
  received: b.count,
  released: b.count,
  acks: b.list(CURSOR_ACK),
  seeks: b.list(SEEK),
  /** The ids in its frames that no subscription has. */
  closed: b.list(b.count)
})
export type CursorAcks = Readonly<b.Infer<typeof ACKS>>
export const { encode: encodeAcks, decode: decodeAcks } = b.codecOf(ACKS)

/** The ids of subscriptions that have a position in the receiver's log, and ask for a notice to check it. */
export const { encode: encodeAsks, decode: decodeAsks } = b.codecOf(b.list(b.count))
