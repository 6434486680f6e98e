/** The local state kept for each member. */

import { BUCKETS } from '../../../../protocols/overlay/constants.ts'
import type { Claim, MemberStatus, OverlayRecord, SignedRecord } from '../../../../protocols/overlay/messages.ts'
import { fingerprint } from '../../../base/core/fingerprint.ts'
import type { Entry, Member } from '../types.ts'
import { isLive } from './claim.ts'
import { EntryLog } from './log.ts'

/** A member under suspicion. */
export interface Suspicion {
  /** The start of its timeout, in steady ms. */
  since: number
  /** Monotonic ms. */
  raisedAt: number
  accusers: Set<string>
}

/**
 * A full log transfer in progress. The version advances only at the last chunk, so an interrupted transfer restarts.
 */
export interface Refill {
  keys: Set<string>
  reached: number
}

/** A member as this node knows it. The log is empty unless the member is alive or suspect. */
export class MemberEntry implements Member, Claim {
  signed: SignedRecord
  /** The part of the view in which digests compare it. */
  readonly bucket: number
  refutation: number
  state: MemberStatus
  version = 0
  log = new EntryLog()
  suspicion: Suspicion | undefined
  refill: Refill | undefined
  /** Time of the last indirect evidence that it is alive, in steady ms. */
  evidenceAt = 0
  /** Time of the last indirect probe, in steady ms. */
  probedAt = Number.NEGATIVE_INFINITY
  /** Sequence number of the last indirect probe in the current watch. */
  probe: number | undefined
  /** When its missing versions were last requested, in steady ms. */
  askedAt = Number.NEGATIVE_INFINITY
  /** True while this node counts its silence despite having no connection to it. */
  watched = false
  /** Set if this node has lost a working connection to it. Says how it had been answering until then. */
  lost: 'punctual' | 'slow' | undefined
  /** It has been watched before, so the grace period for new members no longer applies. */
  settled = false
  /** False while it is live and this node has had no news of it since its own absence. See `CatchUp`. */
  isConfirmed = true
  /** It is unconfirmed after a sleep or stall, as opposed to the loss of the last contact. */
  isStale = false
  isLongGone = false
  /** When this incarnation was first seen, in monotonic ms. */
  readonly since: number
  /** When its connection last closed while it was being heard, in steady ms. */
  closedInContactAt = Number.NEGATIVE_INFINITY
  /** Monotonic ms when it died or left. */
  downAt = 0
  /** Its share of the hashes of `MemberTable`. */
  hash = 0

  constructor(signed: SignedRecord, claim: Pick<Claim, 'refutation' | 'state'>, now: number) {
    this.signed = signed
    this.bucket = fingerprint(signed.record.peer) % BUCKETS
    this.refutation = claim.refutation
    this.state = claim.state
    this.since = now
  }

  /** Removes the entries and returns a snapshot of the member that still has them. */
  clear(): Member {
    const { record, state, version, entries, isStale } = this
    this.log = new EntryLog()
    this.version = 0
    this.suspicion = undefined
    this.refill = undefined
    this.watched = false
    this.lost = undefined
    this.isConfirmed = true
    this.isStale = false
    return { record, state: isLive(state) ? 'dead' : state, version, entries, ...(isStale && { isStale }) }
  }

  get peer(): string {
    return this.signed.record.peer
  }

  get record(): OverlayRecord {
    return this.signed.record
  }

  get incarnation(): number {
    return this.signed.record.incarnation
  }

  /** The expiry that digests and hashes show. It is 0 for an unconfirmed member, which asks peers for the record. */
  get listedExpiry(): number {
    return this.isConfirmed ? this.signed.record.expires : 0
  }

  get entries(): ReadonlyMap<string, Entry> {
    return this.log.live
  }

  get isLive(): boolean {
    return isLive(this.state)
  }
}
