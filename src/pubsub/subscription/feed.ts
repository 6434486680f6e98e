/** A subscription's handle on its readers of the publishers' logs. */

import type { LogOffset, LogProgress } from '../common/types.ts'

export interface Settling {
  /** `bytes` is undefined for a gap notice. */
  settled(offset: LogOffset, bytes: number | undefined): void
}

export interface EntrySource {
  readonly publisher: string
  /** The latest entry that has left the queue. */
  lastFinished: number
}

export interface FeedSource extends Settling {
  /** The number of entries known to be in publishers' logs and not yet received. */
  unfetched(): number
  /** The entries that no other process would get if the subscription closed now. `queued` are in its queue. */
  unrepeatable(queued: number): number
  offsets(): LogProgress[]
  /** The subscription may have become full or idle, or have room again. */
  review(): void
  /** The subscription has finished a message of a backlog. */
  progressed(): void
}

export interface Feed {
  readonly source: FeedSource
  close(): Promise<void>
  /**
   * Deletes the stored positions after `closed`, reserving the name until then. Rejects with `ERR_STORAGE`, or
   * `ERR_ALREADY_REGISTERED` if another subscription has taken the name.
   */
  forget(closed: Promise<void>): Promise<void>
}
