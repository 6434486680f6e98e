/** Stores Raft's writes and releases the messages that depend on them, in order. */

import type { Write } from '../../core/raft/ready.ts'
import type { HardState, Message, Snapshot } from '../../core/raft/types.ts'
import type { RaftStore } from './raft-store.ts'

interface Pending {
  readonly number: number | undefined
  readonly messages: readonly Message[]
  readonly snapshot: Snapshot | undefined
  made: boolean
}

export interface RaftPersistenceComponents {
  readonly store: RaftStore
  send(message: Message): void
  /** Called once a leader's snapshot is on disk. */
  installed(snapshot: Snapshot): void
  /** Called in write order. */
  persisted(number: number): void
  failed(error: unknown): void
}

export class RaftPersistence {
  readonly #components: RaftPersistenceComponents
  #pending: Pending[] = []
  #over = false
  /** A commit index that the disk has not been given yet. */
  #unsaved: HardState | undefined

  constructor(components: RaftPersistenceComponents) {
    this.#components = components
  }

  /**
   * Sends `messages` once all writes so far are on disk. Otherwise a peer could rely on a vote or entry that a crash
   * undoes.
   */
  add(write: Write | undefined, messages: readonly Message[]): void {
    if (this.#over) return
    const made = write === undefined || !write.sync
    const pending = { number: write?.number, messages, snapshot: write?.snapshot, made }
    this.#pending.push(pending)
    if (made) {
      // A new commit index needs no sync of its own. It goes with the next write, or with `saveCommit`.
      this.#unsaved = write?.hardState ?? this.#unsaved
      this.#settle()
      return
    }
    const hardState = write.hardState ?? this.#unsaved
    this.#unsaved = undefined
    this.#components.store.write({ ...write, hardState }).then(
      () => {
        pending.made = true
        this.#settle()
      },
      // The store has given up retrying, and the write cannot be skipped.
      (error) => {
        if (!this.#over) this.#components.failed(error)
      }
    )
  }

  get unsavedCommit(): number | undefined {
    return this.#unsaved?.commit
  }

  /** Writes the commit index, so that a restarted replica can apply its log without a leader. */
  saveCommit(): void {
    const hardState = this.#unsaved
    if (this.#over || hardState === undefined) return
    this.#unsaved = undefined
    this.#components.store.write({ hardState, snapshot: undefined, entries: [] }).catch((error) => {
      if (!this.#over) this.#components.failed(error)
    })
  }

  stop(): void {
    this.#over = true
    this.#pending = []
  }

  #settle(): void {
    while (!this.#over && this.#pending[0]?.made) {
      const { number, messages, snapshot } = this.#pending.shift()!
      if (snapshot !== undefined) this.#components.installed(snapshot)
      if (this.#over) return
      for (const message of messages) this.#components.send(message)
      if (number !== undefined) this.#components.persisted(number)
    }
  }
}
