/** Delays and merges the leader's appends that no commit is waiting for. */

import type { Clock, Timer } from '../../base/ports.ts'
import { isJoint } from '../core/raft/configuration.ts'
import { sizeOf } from '../core/raft/log.ts'
import type { Progress } from '../core/raft/progress.ts'
import type { RaftView } from '../core/raft/raft.ts'
import type { Message, MessageOf } from '../core/raft/types.ts'

type Append = MessageOf<'append'>

const COMMIT_DELAY_MS = 5
/** Merging larger appends would save little, and would slow down a follower that is catching up. */
const MAX_HELD_BYTES = 65_536

interface Held {
  append: Append
  bytes: number
  readonly timer: Timer
}

/**
 * Two kinds of append can wait for the next one to the same follower:
 *
 * - One that carries only the commit index, like `CommitTimeout` in HashiCorp's Raft.
 * - Entries for a follower that the last majority did not need, if commits follow each other within `entryDelay`.
 *   This saves a message, a reply and a sync for most of them. The first entries of each such period go to all followers
 *   at once, so a quiet group delays no entry, and a follower that has become faster takes its place in the majority.
 *
 * To Raft this is a network delay, so it cannot affect safety. Invariant: a follower's entries leave in order.
 */
export class AppendBatcher {
  readonly #clock: Clock
  readonly #raft: Pick<RaftView, 'id' | 'configuration' | 'progress' | 'options'>
  /** In ms. It is also the most that a commit loses if one of the faster followers stalls. */
  readonly #entryDelay: number
  readonly #send: (message: Message) => void
  readonly #held = new Map<string, Held>()
  /** When entries last went to all followers, in monotonic ms. */
  #sentToAllAt = Number.NEGATIVE_INFINITY

  constructor(clock: Clock, raft: RaftView, entryDelay: number, send: (message: Message) => void) {
    this.#clock = clock
    this.#raft = raft
    this.#entryDelay = entryDelay
    this.#send = send
  }

  /** Takes the `atOnce` messages of one `Ready`. */
  send(messages: readonly Message[]): void {
    const now = this.#clock.monotonic()
    const isBurst = now - this.#sentToAllAt < this.#entryDelay
    for (const message of messages) {
      if (message.kind === 'append') {
        const hasEntries = message.entries.length > 0
        if (hasEntries && !isBurst) this.#sentToAllAt = now
        this.#add(message, hasEntries && isBurst && this.#isSpare(message.to))
        continue
      }
      // A heartbeat may belong to a read, which the follower can serve only once it has the entries.
      if (this.#held.get(message.to)?.bytes) this.#release(message.to)
      this.#send(message)
    }
  }

  /** Takes the `commits` of one `Ready`. */
  sendLater(commits: readonly Message[]): void {
    for (const message of commits) this.#add(message as Append, true)
  }

  flush(): void {
    for (const peer of this.#held.keys()) this.#release(peer)
  }

  stop(): void {
    for (const { timer } of this.#held.values()) timer.cancel()
    this.#held.clear()
  }

  #add(append: Append, mayWait: boolean): void {
    const { to } = append
    const limit = Math.min(MAX_HELD_BYTES, this.#raft.options.maxAppendBytes)
    let bytes = 0
    for (const entry of append.entries) bytes += sizeOf(entry)
    const held = this.#held.get(to)
    if (held !== undefined && held.bytes + bytes <= limit && continues(held.append, append)) {
      held.append = merge(held.append, append)
      held.bytes += bytes
      if (!mayWait) this.#release(to)
      return
    }
    if (held !== undefined) this.#release(to, held.bytes === 0)
    if (!mayWait || bytes > limit) this.#send(append)
    else {
      const timer = this.#clock.after(bytes === 0 ? COMMIT_DELAY_MS : this.#entryDelay, () => this.#release(to))
      this.#held.set(to, { append, bytes, timer })
    }
  }

  #release(peer: string, isOutdated = false): void {
    const { append, timer } = this.#held.get(peer)!
    this.#held.delete(peer)
    timer.cancel()
    if (!isOutdated) this.#send(append)
  }

  /** Whether the leader and the voters that are ahead of the peer form a majority. */
  #isSpare(peer: string): boolean {
    const { id, configuration, progress } = this.#raft
    const own = progress.get(peer)
    if (own?.state !== 'replicate' || isJoint(configuration)) return false
    let ahead = 0
    for (const voter of configuration.voters) if (voter === id || isAhead(progress.get(voter)!, own)) ahead++
    return ahead > configuration.voters.length / 2
  }
}

function isAhead({ state, match, matchedAt }: Progress, other: Progress): boolean {
  return state === 'replicate' && (match === other.match ? matchedAt < other.matchedAt : match > other.match)
}

/** Entries replace a commit index instead, and get their own delay. */
function continues(first: Append, next: Append): boolean {
  if (first.entries.length === 0 && next.entries.length > 0) return false
  return next.term === first.term && next.prevIndex === first.prevIndex + first.entries.length
}

function merge(first: Append, next: Append): Append {
  return { ...first, entries: first.entries.concat(next.entries), commit: next.commit }
}
