/** Notifies local watchers of applied log entries. */

import { attemptAll } from '../../../base/attempt-all.ts'
import type { Clock } from '../../../base/ports.ts'
import type { Snapshot } from '../../core/raft/types.ts'
import type { Followed } from '../types.ts'
import type { AppliedHistory } from './applied-history.ts'

interface Watcher {
  /** The next index to deliver. */
  next: number
  readonly notify: (followed: Followed) => void
  over: boolean
}

export interface LogWatchersComponents {
  readonly clock: Clock
  readonly history: AppliedHistory
  /** The latest snapshot taken or restored. */
  snapshot(): Snapshot
}

/** Each watcher has its own position and gets one batch per event loop iteration. */
export class LogWatchers {
  readonly #components: LogWatchersComponents
  #all: Watcher[] = []
  #scheduled = false

  constructor(components: LogWatchersComponents) {
    this.#components = components
  }

  add(from: number, notify: (followed: Followed) => void): () => void {
    const watcher = { next: Math.max(1, from), notify, over: false }
    this.#all.push(watcher)
    this.wake()
    return () => {
      watcher.over = true
      this.#all = this.#all.filter((other) => other !== watcher)
    }
  }

  /** Runs watchers asynchronously, so that their exceptions cannot fail the replica. */
  wake(): void {
    if (this.#scheduled || !this.#all.some((watcher) => this.#behind(watcher))) return
    this.#scheduled = true
    this.#components.clock.endOfIteration(() => {
      this.#scheduled = false
      const due = this.#due()
      try {
        attemptAll(due, (watcher) => this.#notify(watcher))
      } finally {
        this.wake()
      }
    })
  }

  /** Includes at most one watcher that needs the snapshot, because decoding it may be slow. */
  #due(): Watcher[] {
    const due = this.#all.filter((watcher) => this.#behind(watcher))
    const far = due.find((watcher) => this.#needsSnapshot(watcher))
    return due.filter((watcher) => watcher === far || !this.#needsSnapshot(watcher))
  }

  stop(): void {
    for (const watcher of this.#all.splice(0)) watcher.over = true
  }

  #behind(watcher: Watcher): boolean {
    const { first, last } = this.#components.history
    return watcher.next <= last || (this.#needsSnapshot(watcher) && first > 1)
  }

  #needsSnapshot({ next }: Watcher): boolean {
    return next < this.#components.history.first
  }

  /** Advances `next` first, so that a throwing watcher does not get the same batch again. */
  #notify(watcher: Watcher): void {
    const { history, snapshot } = this.#components
    if (watcher.over) return
    if (this.#needsSnapshot(watcher)) {
      const { index, data } = snapshot()
      watcher.next = index + 1
      watcher.notify({ snapshot: data, index })
      return
    }
    const { applied, index } = history.read(watcher.next)
    watcher.next = index + 1
    if (applied.length > 0) watcher.notify({ applied, index })
  }
}
