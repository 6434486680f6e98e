/** The interface between the dispatcher and the place where its messages and their sequence numbers are kept. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { ProducerSequence } from '../../../protocols/point-to-point/codec.ts'
import type { Draft } from '../../messaging/message-builder.ts'
import type { Attempt } from './attempt.ts'
import type { TrackedSend } from './tracked-send.ts'

/**
 * The storage is also the producer of sequence numbers, because a number must be stored before it is sent.
 *
 * Invariants:
 * - An accepted durable message stays stored until `remove` or `deadLetter`. Each of those is one atomic change.
 * - No number is transmitted that a later process could give to another message.
 */
export interface OutboxStorage {
  /** Registers a new message and calls `start`, whose attempt may then share the message's first write. */
  add(send: TrackedSend, start: () => void): void
  /** Reads a stored payload. Rejects with `ERR_STORAGE` or `ERR_CORRUPT`. */
  load(send: TrackedSend): Promise<Draft>
  /** Stores the attempt counts and the number. The draft must be in memory. Never rejects. */
  update(send: TrackedSend): Promise<void>
  /** Resolves when the message may have another attempt. Undefined if it may now. */
  whenWritten(send: TrackedSend): Promise<void> | undefined
  /** Numbers the attempt, and tells the listener to transmit it as soon as that is safe. */
  prepare(attempt: Attempt<TrackedSend>): void
  /** Gives up the number of a message that was certainly not handled, so that any worker may take it. */
  unbind(send: TrackedSend): void
  /** Checks a receiver's answer that the message is a duplicate. `done` gets an error unless it is one. */
  verifyDuplicate(attempt: Attempt<TrackedSend>, done: (error?: MeshError) => void): void
  /** Replaces a number that another producer has used. Returns false if the message must not be sent again. */
  renumber(send: TrackedSend): boolean
  /** Deletes a delivered message and remembers its id. The write may wait for others. */
  delivered(send: TrackedSend): void
  /** Deletes a message that was cancelled or never accepted. Rejects with `ERR_STORAGE`. */
  remove(send: TrackedSend): Promise<void>
  /** Turns the message into a dead letter. Resolves with false if the node stopped first. */
  deadLetter(send: TrackedSend, code: string, error: unknown): Promise<boolean>
  stop(): void
}

export interface OutboxStorageListener {
  stored(send: TrackedSend): void
  transmit(attempt: Attempt<TrackedSend>, position: ProducerSequence | undefined): void
  /** The attempt was not transmitted, because a write failed or the message has ended. */
  aborted(attempt: Attempt<TrackedSend>, error: unknown): void
  /** The first write failed, so the message is not accepted. */
  rejected(send: TrackedSend, error: unknown): void
}
