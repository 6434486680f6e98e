import { Inflights } from './inflights.ts'
import { SnapshotBackoff } from './snapshot-backoff.ts'
import type { Snapshot } from './types.ts'

/**
 * The leader's replication state for one follower, modelled on etcd's `tracker.Progress`.
 *
 * - `probe`: searches for the match point, one append at a time.
 * - `replicate`: pipelines batched appends after `match` (thesis 10.2.2).
 * - `snapshot`: sends only the snapshot, because the needed entries are compacted.
 */
export class Progress {
  state: 'probe' | 'replicate' | 'snapshot' = 'probe'
  /** The last index that matches and is on the follower's disk. It never decreases within a term. */
  match = 0
  /** The leader's count of acknowledgements when `match` last advanced. It tells which follower was faster. */
  matchedAt = 0
  /** The next index to send. It is always above `match`. */
  next: number
  /** No append is sent until the follower replies. */
  paused = false
  /** Whether it replied since the last quorum check (thesis 6.2). A new follower starts as active. */
  active = true
  /** The latest heartbeat round that it answered. */
  round = 0
  /** Allows one loss check per heartbeat interval. Replies to read rounds are too frequent to indicate loss. */
  due = true
  /** The last commit index sent, capped by the entries sent. */
  sentCommit = 0
  /** The snapshot being sent. `received` counts its acknowledged bytes. */
  snapshot: Snapshot | undefined
  received = 0
  /** Retransmission timeout of the chunk in flight. */
  readonly backoff = new SnapshotBackoff()
  readonly inflights: Inflights

  constructor(next: number, messages: number, bytes: number) {
    this.next = next
    this.inflights = new Inflights(messages, bytes)
  }

  toProbe(next = this.match + 1): void {
    this.#enter('probe')
    this.next = Math.max(next, this.match + 1)
    this.sentCommit = Math.min(this.sentCommit, this.match)
  }

  toReplicate(): void {
    this.#enter('replicate')
    this.next = this.match + 1
  }

  toSnapshot(snapshot: Snapshot): void {
    this.#enter('snapshot')
    this.snapshot = snapshot
    this.next = snapshot.index + 1
  }

  #enter(state: Progress['state']): void {
    this.state = state
    this.paused = false
    this.snapshot = undefined
    this.received = 0
    this.backoff.sent()
    this.inflights.clear()
  }

  /** Records an append that ends at `last`. For an empty append, `last` is its `prevIndex`. */
  sent(last: number, bytes: number, commit: number): void {
    this.sentCommit = Math.max(this.sentCommit, Math.min(commit, last))
    if (this.state === 'probe') {
      this.paused = true
      return
    }
    if (last < this.next) return
    this.next = last + 1
    this.inflights.add(last, bytes)
  }

  /** Records an acknowledgement up to `index`. Returns whether `match` advanced. */
  reached(index: number): boolean {
    this.inflights.free(index)
    if (index <= this.match) return false
    this.match = index
    this.next = Math.max(this.next, index + 1)
    return true
  }

  /** Handles a rejection of `prevIndex` by probing at `candidate`. Returns false if the rejection is stale. */
  fallBack(prevIndex: number, candidate: number): boolean {
    if (this.state === 'snapshot' || prevIndex <= this.match || prevIndex >= this.next) return false
    if (this.state === 'probe' && prevIndex !== this.next - 1) return false
    // Loss or reordering wastes the rest of the window, so use a smaller one.
    if (this.state === 'replicate') this.inflights.shrink()
    this.toProbe(Math.min(prevIndex, candidate + 1))
    return true
  }
}
