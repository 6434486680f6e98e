import type { Message } from '../../../protocols/envelope/message/message.ts'

/** The `backlogSince` of a message that was read from a log or a disk, and may be of any age. */
export const STORED = Number.NEGATIVE_INFINITY

/** An iterator that tells retained messages from live traffic, since only the former may use an expired key. */
export interface BacklogIterator extends AsyncIterator<Message> {
  /** The earliest wall-clock time in ms at which the current message may have begun to wait. */
  backlogSince(): number
}
