/** The owner's view of one other participant of a rate limit. */

import type { Bucket, Grant, Update } from '../../../protocols/rate-limits/messages.ts'
import type { BucketTable } from './bucket-table.ts'
import { Page, Session } from './session.ts'

/** A grant whose tokens the owner has taken from the bucket. */
export interface PaidGrant {
  readonly to: string
  /** Its `until` is on the owner's clock. */
  readonly grant: Grant
  /** The number of the debit that the participants must apply before it is sent. */
  debit: number
  /** The share at which its tokens were paid for. */
  share: number
}

/** Sends a participant the debits and grants, and tracks which debits it has applied. It lasts for one session. */
export class Replica {
  readonly session: Session
  /** The participant's `life` when the session began. */
  readonly life: number
  /** Whether the participant's whole table has arrived. */
  hasTable = false
  /** Whether it has also acknowledged a frame, so that no earlier reset can end the session. Then its share counts. */
  isMerged = false
  isSettled = false
  /** Whether the owner had already gone on without the participant. It then does not wait for the table. */
  isLate = false
  /** When the last report arrived, in monotonic ms. */
  heardAt: number
  /** A lower bound on the participant's clock minus the owner's. */
  offset = 0
  readonly grants: PaidGrant[] = []
  /** The keys of the debits that have yet to be sent. */
  readonly #debits: string[] = []
  /** For each unacknowledged frame, its grants and the number of the last debit up to it. */
  readonly #inFlight: { debit: number; grants: PaidGrant[] }[] = []
  #sentDebit: number
  #appliedDebit: number
  #reach = 0

  /** `debit` is the number of the owner's latest debit. */
  constructor(session: number, life: number, debit: number, now: number) {
    this.session = new Session(session, now)
    this.life = life
    this.heardAt = now
    this.#sentDebit = debit
    this.#appliedDebit = debit
  }

  /** Since when the owner has waited for the participant. */
  get waitingSince(): number {
    return this.isMerged ? this.session.waitingSince : this.heardAt
  }

  get isIdle(): boolean {
    return this.isMerged && this.session.isIdle && this.grants.length + this.#debits.length === 0
  }

  debit(key: string): void {
    this.#debits.push(key)
  }

  hasApplied(debit: number): boolean {
    this.#dropAcknowledged()
    return this.#appliedDebit >= debit
  }

  /** The grants that the participant may not have received. */
  unconfirmed(): PaidGrant[] {
    this.#dropAcknowledged()
    return [...this.#inFlight.flatMap(({ grants }) => grants), ...this.grants]
  }

  #dropAcknowledged(): void {
    const { sent, acked } = this.session
    while (this.#inFlight.length > sent - acked) this.#appliedDebit = this.#inFlight.shift()!.debit
  }

  /** The next frame to send, if there is one. */
  next(table: BucketTable, reach: number, now: number): Omit<Update, 'kind' | 'id' | 'departed'> | undefined {
    const { session } = this
    const seq = session.next(this.#debits.length + this.grants.length > 0 || reach !== this.#reach, now)
    if (seq === undefined) return undefined
    let buckets: Bucket[] = []
    let paid: PaidGrant[] = []
    let rest: number | undefined
    if (seq > 0 && session.hasRoom) {
      const page = new Page()
      paid = page.take(this.grants, ({ grant }) => page.add(grant.key))
      buckets = page.take(this.#debits, (key) => page.add(key)).map((key) => [key, table.used(key)])
      this.#sentDebit += buckets.length
      // A copy must not end ahead of debits that it has passed.
      if (this.#debits.length === 0 && session.fill(page, buckets)) rest = table.rest
    }
    if (seq > 0) this.#inFlight.push({ debit: this.#sentDebit, grants: paid })
    this.#dropAcknowledged()
    const grants = paid.map(({ grant }) => ({ ...grant, until: grant.until + this.offset }))
    this.#reach = reach
    return { session: session.id, seq, ack: session.received, buckets, rest, reach, grants }
  }
}
