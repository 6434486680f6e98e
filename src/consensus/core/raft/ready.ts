/** Collects Raft's output for its driver, like etcd's `Ready`. */

import type { ReadState } from './reads.ts'
import type { RaftState } from './state.ts'
import type { Entry, HardState, Message, Role, Snapshot } from './types.ts'

/** An atomic write. The driver stores writes in order and reports them with `persisted`. */
export interface Write {
  readonly number: number
  /** False if only the commit index changed, which needs no sync. */
  readonly sync: boolean
  readonly hardState: HardState | undefined
  /** Replaces the whole stored log. `entries` follow it. */
  readonly snapshot: Snapshot | undefined
  /** Replace all stored entries from their first index on. */
  readonly entries: readonly Entry[]
}

export interface Ready {
  readonly write: Write | undefined
  readonly atOnce: readonly Message[]
  /**
   * Appends that only carry the commit index. They may be delayed, or dropped after another append to the same
   * follower.
   */
  readonly commits: readonly Message[]
  /** May be sent once `write` and all earlier writes are on disk. */
  readonly afterPersist: readonly Message[]
  /** Entries to apply after any pending snapshot. They are already on disk. */
  readonly committed: readonly Entry[]
  readonly reads: readonly ReadState[]
  /** The contexts of reads that must be retried. */
  readonly abandonedReads: readonly number[]
  /** Set only if it changed. */
  readonly soft: { readonly role: Role; readonly leader: string | undefined } | undefined
}

/** Emits each piece of output exactly once. */
export class ReadyBuilder {
  #hard: HardState
  #role: Role
  #leader: string | undefined

  constructor({ term, vote, commit, role, leader }: RaftState) {
    this.#hard = { term, vote, commit }
    this.#role = role
    this.#leader = leader
  }

  /** Returns undefined if there is no output. */
  take(state: RaftState): Ready | undefined {
    const { reads } = state
    const ready: Ready = {
      write: this.#write(state),
      atOnce: state.atOnce,
      commits: state.commits,
      afterPersist: state.afterPersist,
      committed: committed(state),
      reads: reads.confirmed,
      abandonedReads: reads.abandoned,
      soft: this.#soft(state)
    }
    reads.sealRound()
    const { atOnce, commits, afterPersist, write, soft } = ready
    if (write === undefined && soft === undefined && atOnce.length + commits.length + afterPersist.length === 0) {
      if (ready.committed.length === 0 && ready.reads.length === 0 && ready.abandonedReads.length === 0)
        return undefined
    }
    state.atOnce = []
    state.afterPersist = []
    state.commits = []
    reads.confirmed = []
    reads.abandoned = []
    return ready
  }

  #write(state: RaftState): Write | undefined {
    const { term, vote, commit, log, installed: snapshot } = state
    const before = this.#hard
    const entries = log.unwritten()
    const promised = term !== before.term || vote !== before.vote
    const hardState = promised || commit !== before.commit ? { term, vote, commit } : undefined
    if (hardState === undefined && snapshot === undefined && entries.length === 0) return undefined
    this.#hard = hardState ?? before
    state.installed = undefined
    const sync = promised || snapshot !== undefined || entries.length > 0
    return { number: log.writes.submit(log.last, term), sync, hardState, snapshot, entries }
  }

  #soft({ role, leader }: RaftState): Ready['soft'] {
    if (role === this.#role && leader === this.#leader) return undefined
    this.#role = role
    this.#leader = leader
    return { role, leader }
  }
}

/**
 * Returns the next batch once the previous one is applied. It includes only entries on the local disk, which a crash
 * cannot take back.
 */
function committed(state: RaftState): Entry[] {
  const { log, commit, applying, applied, options } = state
  if (applied < applying) return []
  const entries = log.slice(applying + 1, Math.min(commit, log.writes.stable), options.maxAppendBytes)
  state.applying += entries.length
  return entries
}
