import type { LogOffset, LogProgress } from '../common/types.ts'

/** A subscription's handle on its log readers. */
export interface Feed {
  readonly ready: Promise<void>
  /** The number of entries known to be in publishers' logs and not yet fetched. */
  unfetched(): number
  /** Whether a publisher's unfinished messages fill its share of the queue. */
  lacksCredit(): boolean
  offsets(): LogProgress[]
  settled(offset: LogOffset, bytes: number | undefined): void
  close(): Promise<void>
  /**
   * Deletes the stored cursors after `closed`, reserving the name until then. Rejects with `ERR_STORAGE`, or
   * `ERR_ALREADY_REGISTERED` if another subscription has taken the name.
   */
  forget(closed: Promise<void>): Promise<void>
}

export type Settling = Pick<Feed, 'settled'>
