/** Per-connection membership state: pings, round-trip times and acknowledged versions. */

import type { Standing } from '../../../../protocols/overlay/messages.ts'
import { RoundTripFilter } from '../../../base/core/round-trip.ts'

/** A connected peer, which may not be a member yet. */
export class Contact {
  readonly peer: string
  /** When it connected, in monotonic ms. */
  readonly since: number
  /** When its last frame arrived, in steady ms and in monotonic ms. */
  heardAt: number
  lastFrameAt: number
  /** `Traffic.receivedFrom` at the last tick. */
  receivedBytes = 0
  /** When it has promised its next heartbeat, in monotonic ms. */
  heartbeatDue = Number.POSITIVE_INFINITY
  /** It has been late, and counts as slow until this monotonic time. */
  slowUntil = Number.NEGATIVE_INFINITY
  /** Its silence does not count before this steady time, because its next heartbeat is not due. */
  excusedUntil = Number.NEGATIVE_INFINITY
  /** Bytes have arrived after this steady time, although perhaps no whole frame. */
  bytesAt = Number.NEGATIVE_INFINITY
  /** In steady ms: the start of its silence as of the last tick, and its `activeAt` at the last sign of a stall. */
  wasActiveAt = Number.POSITIVE_INFINITY
  stalledAt = Number.NEGATIVE_INFINITY
  /** Its `activeAt` when the host was last told of a stall. */
  reportedAt = Number.NEGATIVE_INFINITY
  /** The ms of silence that do not count, because its path loses packets. */
  stallAllowance = 0
  /** It gets no ping for silence before this steady time. */
  pingAt = Number.NEGATIVE_INFINITY
  /** The slot for which we have promised it a heartbeat. */
  heartbeatSlot = 0
  /** The outstanding ping. */
  ping: { seq: number; at: number } | undefined
  /**
   * `stale`: this node has been away, so the frames that it reads may be old. `asked`: the contact has since answered a
   * ping, and has been sent a digest. `current`: it has answered that too, or has connected since.
   */
  freshness: 'stale' | 'asked' | 'current' = 'current'
  /** The sequence number of the first ping since it became stale. */
  firstPing: number | undefined
  pingedAt = Number.NEGATIVE_INFINITY
  readonly roundTrip = new RoundTripFilter()
  /** When the latest round trip was sampled, and until when a feature follows its distance, in steady ms. */
  rttAt = Number.NEGATIVE_INFINITY
  followedUntil = Number.NEGATIVE_INFINITY
  /** We have answered its digest, so it needs only our changes after `sent`. */
  synced = false
  /** The highest local versions sent and acknowledged. `acked` never exceeds `sent`. */
  sent = 0
  acked = 0
  /** Expiry of the local record that was last sent. */
  sentRecord = 0
  /** When our last changes and our last digest were sent, in steady ms. */
  sentAt = 0
  askedAt = 0
  /** The members whose entries were in our answers, while those may still be on their way. */
  inFlight: Set<string> | undefined
  /** Since when a backlog of its membership frames has been arriving, in monotonic ms. */
  backlogSince: number | undefined
  /** Digest retransmissions so far, for backoff. */
  askedAgain = 0
  /** Our digests that it may still answer with bucket hashes, and the members in our latest digest of buckets. */
  awaitedBuckets = 0
  listed = 0
  /** The standing that our answer to its current digest may carry. */
  standing: Standing | undefined
  /** Its view was full at its latest digest. */
  isFull = false
  /** The sum of its view's hash and our room at the latest repair. */
  repairedSum: number | undefined
  /** Its view is full and excludes us, so it receives no changes until it asks. */
  declined = false
  /**
   * `received`: we have applied its answer to our digest. `confirmed`: it has acknowledged our answer to its digest.
   */
  received = false
  confirmed = false
  /** Its latest answer said that it had not joined the mesh, and ours said so about this node. */
  isJoining = false
  wasToldJoining = false
  /** A part of the answer that is arriving could not be applied. */
  hasGap = false
  /** It has been silent for the failure timeout, so no caller waits for its acknowledgements. */
  unresponsive = false
  hungUp = false
  /** Calls or streams are using its connection, so it is pinged like a contact that sends no heartbeats. */
  isInUse = false
  /** One side is closing the connection deliberately. */
  parting = false

  constructor(peer: string, steady: number, now: number) {
    this.peer = peer
    this.since = now
    this.heardAt = steady
    this.lastFrameAt = now
  }

  /** The steady time of its last frame or byte. */
  get activeAt(): number {
    return Math.max(this.heardAt, this.bytesAt)
  }

  /** The steady time from which its silence counts. It may be in the future. */
  get silentSince(): number {
    return Math.max(this.activeAt + this.stallAllowance, this.excusedUntil)
  }

  get exchanged(): boolean {
    return this.received && this.confirmed
  }
}
