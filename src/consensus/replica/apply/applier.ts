/** Applies committed entries to the state machine and notifies proposers, readers and watchers. */

import type { Clock } from '../../../base/ports.ts'
import { sizeOf } from '../../core/raft/log.ts'
import type { Entry, Snapshot } from '../../core/raft/types.ts'
import type { Applied, Replicated } from '../types.ts'
import { AppliedHistory } from './applied-history.ts'
import { AppliedWaiters } from './applied-waiters.ts'
import { LogWatchers } from './log-watchers.ts'
import type { LeaderProposals } from './proposals.ts'

export interface ApplierComponents {
  readonly clock: Clock
  readonly state: Replicated
  readonly proposals: LeaderProposals
  /** The index of the initial snapshot. */
  readonly index: number
  /** The latest snapshot taken or restored. */
  latest(): Snapshot
}

export class Applier {
  readonly history: AppliedHistory
  readonly waiters: AppliedWaiters
  readonly followers: LogWatchers
  /** The last applied index. */
  index: number
  readonly #components: ApplierComponents

  constructor(components: ApplierComponents) {
    const { clock, index, latest } = components
    this.#components = components
    this.index = index
    this.history = new AppliedHistory(index + 1)
    this.waiters = new AppliedWaiters(clock)
    this.followers = new LogWatchers({ clock, history: this.history, snapshot: latest })
  }

  /** The entries must already be on disk. */
  apply(entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (entry.index <= this.index) continue
      const applied = entry.kind === 'command' ? this.#command(entry, entry.data) : undefined
      const resultBytes = applied === undefined ? 0 : (this.#components.state.resultBytes ?? 0)
      this.history.add(sizeOf(entry) + resultBytes, applied)
      this.index = entry.index
    }
    this.#components.proposals.settle()
    this.#advanced()
  }

  #command({ index, term }: Entry, data: Uint8Array): Applied | undefined {
    const { state, proposals } = this.#components
    const outcome = state.apply(data, { index, term })
    proposals.applied(index, term, outcome)
    const { applied } = state
    return applied && { index, term, part: applied.part, body: applied.body, outcome }
  }

  /** Replaces the state with a leader's snapshot. Throws `ERR_CORRUPT`. */
  restore({ index, data }: Snapshot): void {
    this.#components.state.restore(data)
    this.history.restart(index + 1)
    this.index = index
  }

  /** Wakes waiters. Call it once `latest` returns the restored snapshot. */
  restored(): void {
    this.#advanced()
  }

  #advanced(): void {
    this.waiters.reached(this.index)
    this.followers.wake()
  }

  stop(error: Error): void {
    this.waiters.stop(error)
    this.followers.stop()
  }
}
