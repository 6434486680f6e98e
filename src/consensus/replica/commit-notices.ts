/** Delays the leader's commit-only appends, so that the next entries can carry the commit index instead. */

import type { Clock, Timer } from '../../base/ports.ts'
import type { Message } from '../core/raft/types.ts'

/**
 * Like `CommitTimeout` in HashiCorp's Raft. It saves an append and a reply per follower for sequential writes, and lets
 * the client's response go first. Strong reads are unaffected, since heartbeats carry the index too.
 */
const DELAY_MS = 5

export class CommitNotices {
  readonly #clock: Clock
  readonly #send: (message: Message) => void
  /** The latest notice for each follower. */
  #due: Message[] = []
  #timer: Timer | undefined

  constructor(clock: Clock, send: (message: Message) => void) {
    this.#clock = clock
    this.#send = send
  }

  add(messages: readonly Message[]): void {
    for (const message of messages) {
      this.#drop(message.to)
      this.#due.push(message)
    }
    this.#timer ??= this.#clock.after(DELAY_MS, () => this.flush())
  }

  /** Drops the notice of a follower that is being sent another append. */
  outdate(peer: string): void {
    if (this.#due.length === 0) return
    this.#drop(peer)
    if (this.#due.length === 0) this.#cancelTimer()
  }

  flush(): void {
    this.#cancelTimer()
    for (const message of this.#due.splice(0)) this.#send(message)
  }

  stop(): void {
    this.#due = []
    this.#cancelTimer()
  }

  #drop(peer: string): void {
    const at = this.#due.findIndex(({ to }) => to === peer)
    if (at >= 0) this.#due.splice(at, 1)
  }

  #cancelTimer(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }
}
