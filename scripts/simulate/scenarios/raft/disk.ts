/** A simulated Raft disk: the durable state and an ordered queue of pending writes. */

import type { Write } from '../../../../src/consensus/core/raft/ready.ts'
import type { Entry, HardState, Message, Snapshot } from '../../../../src/consensus/core/raft/types.ts'

/** A pending write and the messages that wait for it. */
export interface Pending {
  readonly write: Write | undefined
  readonly messages: readonly Message[]
}

export class Disk {
  hardState: HardState = { term: 0, vote: undefined, commit: 0 }
  snapshot: Snapshot
  entries: Entry[] = []
  pending: Pending[] = []

  constructor(snapshot: Snapshot) {
    this.snapshot = snapshot
  }

  /** Whether the entry is durable, in the log or as part of the snapshot. */
  has(index: number, term: number): boolean {
    return index <= this.snapshot.index || this.entries.findLast((entry) => entry.index === index)?.term === term
  }

  /** Completes the oldest write. */
  finish(): Pending {
    const pending = this.pending.shift()!
    this.#make(pending.write)
    return pending
  }

  /** Persists the first `made` pending writes without acknowledging them, and loses the rest. */
  crash(made: number): void {
    for (const { write } of this.pending.slice(0, made)) this.#make(write)
    this.pending = []
  }

  keep(snapshot: Snapshot, compacted: number): void {
    if (snapshot.index > this.snapshot.index) this.snapshot = snapshot
    this.entries = this.entries.filter(({ index }) => index > compacted)
  }

  #make(write: Write | undefined): void {
    if (write === undefined) return
    this.hardState = write.hardState ?? this.hardState
    if (write.snapshot !== undefined) {
      this.snapshot = write.snapshot
      this.entries = []
    }
    const first = write.entries[0]
    if (first === undefined) return
    while (this.entries.length > 0 && this.entries.at(-1)!.index >= first.index) this.entries.pop()
    this.entries.push(...write.entries)
  }
}
