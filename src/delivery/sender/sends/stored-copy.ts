import type { Change } from '../../../base/core/change.ts'
import type { MessageBody } from './outbox-reference.ts'

/** The state of a durable message's record. */
export class StoredCopy {
  /** Its key in the store, or `''`. */
  key = ''
  /** Its first write has been submitted or deferred. */
  submitted = false
  /** Its first write waits in `DeferredWrites`. */
  deferred = false
  /** Pending writes of the record. */
  writes = 0
  /** The record is on disk. */
  stored = false
  /** False while no attempt state has been written for the record. */
  mayHaveAttemptState = false
  /** The record counts the current run on this node as a crash, in case that run ends the process. */
  precharged = false
  /** The deletion of the dead letter that it was, written together with the record. */
  replaces: readonly Change[] | undefined
  /** Set if the message was already on disk. The record then refers to that copy, and owns it once stored. */
  body: MessageBody | undefined
}
