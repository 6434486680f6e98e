/** The notifications of one job. */

import { MAX_UNREAD, UpdateResult } from '../../../protocols/replicated-jobs/constants.ts'

/** Where a notification is stored, and its charged size. */
export type InboxEntry = readonly [page: number, item: number, bytes: number]

/** Notifications are numbered from 1. Of one that a wait has taken, only the entry in `ids` is kept. */
export class Inbox {
  /** By the fingerprint of each id, the nonce of the call that stored it. */
  readonly ids: Map<number, number> = new Map()
  /** By number, oldest first. */
  readonly unread: Map<number, InboxEntry> = new Map()
  /** The charged size of the unread ones. */
  bytes = 0

  get count(): number {
    return this.ids.size
  }

  /** The `UpdateResult` for an id that is taken. A client that repeats its call is told that it has stored it. */
  resultOf(id: number, nonce: number): number | undefined {
    const known = this.ids.get(id)
    return known === undefined ? undefined : known === nonce ? UpdateResult.applied : UpdateResult.duplicate
  }

  fits(bytes: number): boolean {
    return this.unread.size < MAX_UNREAD.count && this.bytes + bytes <= MAX_UNREAD.bytes
  }

  put(number: number, entry: InboxEntry): void {
    this.unread.set(number, entry)
    this.bytes += entry[2]
  }

  take(number: number): InboxEntry | undefined {
    const entry = this.unread.get(number)
    this.unread.delete(number)
    this.bytes -= entry?.[2] ?? 0
    return entry
  }
}
