import { Inflights } from './inflights.ts'
import type { SnapshotTransfer } from './snapshot-transfer.ts'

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
  /** The current probe has been sent. Its entries may still be in transit, so a repetition carries none. */
  probed = false
  /** Losses of appends since `match` last advanced. A follower without disk space drops every entry. */
  losses = 0
  /** From the start of a snapshot until the follower has reached the entries that a compaction keeps anyway. */
  catchingUp = false
  /** Whether it replied since the last quorum check (thesis 6.2). A new follower starts as active. */
  active = true
  /** The latest heartbeat round that it answered. */
  round = 0
  /** Allows one loss check per heartbeat interval. Replies to read rounds are too frequent to indicate loss. */
  due = true
  /** The last commit index sent, capped by the entries sent. */
  sentCommit = 0
  /** Set in the state `snapshot`. */
  sending: SnapshotTransfer | undefined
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

  toSnapshot(sending: SnapshotTransfer): void {
    this.#enter('snapshot')
    this.sending = sending
    this.catchingUp = true
    this.next = sending.snapshot.index + 1
  }

  #enter(state: Progress['state']): void {
    this.state = state
    this.paused = false
    this.probed = false
    this.sending = undefined
    this.inflights.clear()
  }

  /** Records an append that ends at `last`. For an empty append, `last` is its `prevIndex`. */
  sent(last: number, bytes: number, commit: number): void {
    this.sentCommit = Math.max(this.sentCommit, Math.min(commit, last))
    if (this.state === 'probe') {
      this.paused = this.probed = true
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
    this.losses = 0
    this.next = Math.max(this.next, index + 1)
    return true
  }

  /** Handles a rejection of `prevIndex` by probing at `candidate`. Returns false if the rejection is stale. */
  fallBack(prevIndex: number, candidate: number): boolean {
    if (this.state === 'snapshot' || prevIndex <= this.match || prevIndex >= this.next) return false
    if (this.state === 'probe' && prevIndex !== this.next - 1) return false
    // Loss or reordering wastes the rest of the window, so use a smaller one.
    if (this.state === 'replicate') {
      this.inflights.shrink()
      this.losses++
    }
    this.toProbe(Math.min(prevIndex, candidate + 1))
    return true
  }
}
