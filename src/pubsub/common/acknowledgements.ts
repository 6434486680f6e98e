/** Matches acknowledgement frames to the requests that await them. */

import { type HasId, IdTable } from '../../base/core/collections/id-table.ts'
import type { Clock, Timer } from '../../base/ports.ts'

interface Awaited extends HasId {
  /** The peers that have not answered. */
  readonly peers: Set<string>
  readonly onAcknowledged: (peer: string, subscribers: number, left: number) => void
  readonly timer: Timer | undefined
}

/** Pending acknowledgement requests by token. Tokens are never reused. */
export class Acknowledgements {
  readonly #clock: Clock
  // Tokens are generated locally, so the table needs no secret hash seed.
  readonly #awaited = new IdTable<Awaited>(0)
  #serial = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Returns a new token. Calls `onAcknowledged` once for each peer that answers before `forget`. */
  ask(peers: Iterable<string>, onAcknowledged: Awaited['onAcknowledged']): number {
    return this.#ask(++this.#serial, peers, onAcknowledged, undefined)
  }

  /** Like `ask`, but calls `expired` and forgets the token unless all peers answer within `ms`. */
  askFor(ms: number, peers: Iterable<string>, onAcknowledged: Awaited['onAcknowledged'], expired: () => void): number {
    const token = ++this.#serial
    const timer = this.#clock.after(ms, () => {
      this.#awaited.delete(token)
      expired()
    })
    return this.#ask(token, peers, onAcknowledged, timer)
  }

  #ask(
    token: number,
    peers: Iterable<string>,
    onAcknowledged: Awaited['onAcknowledged'],
    timer: Timer | undefined
  ): number {
    this.#awaited.add({ number: token, peers: new Set(peers), onAcknowledged, timer })
    return token
  }

  /** Ignores unsolicited and duplicate answers. */
  answer(peer: string, token: number, subscribers: number): void {
    const awaited = this.#awaited.get(token)
    if (!awaited?.peers.delete(peer)) return
    const left = awaited.peers.size
    if (left === 0) this.forget(token)
    awaited.onAcknowledged(peer, subscribers, left)
  }

  /** Treats a departed peer as having answered with no subscribers. */
  gone(peer: string): void {
    for (const { number } of this.#awaited.values()) this.answer(peer, number, 0)
  }

  forget(token: number): void {
    this.#awaited.get(token)?.timer?.cancel()
    this.#awaited.delete(token)
  }

  stop(): void {
    for (const { number } of this.#awaited.values()) this.forget(number)
  }
}
