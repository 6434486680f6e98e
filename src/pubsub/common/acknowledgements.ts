/** Matches acknowledgement frames to the requests that await them. */

import { type HasId, IdTable } from '../../base/core/collections/id-table.ts'
import type { Timer } from '../../base/ports.ts'
import type { Transit } from './transit.ts'

interface Awaited extends HasId {
  /** The peers that have not answered. */
  readonly peers: Set<string>
  readonly onAcknowledged: (peer: string, subscribers: number, left: number) => void
  readonly timer: Timer | undefined
}

/** Pending acknowledgement requests by token. Tokens are never reused. */
export class Acknowledgements {
  readonly #transit: Transit
  // Tokens are generated locally, so the table needs no secret hash seed.
  readonly #awaited = new IdTable<Awaited>(0)
  #serial = 0

  constructor(transit: Transit) {
    this.#transit = transit
  }

  /** Returns a new token. Calls `onAcknowledged` once for each peer that answers before `forget`. */
  ask(peers: Iterable<string>, onAcknowledged: Awaited['onAcknowledged']): number {
    return this.#ask(++this.#serial, new Set(peers), onAcknowledged, undefined)
  }

  /** Like `ask`, but calls `expired` and forgets the token unless all peers answer within `ms` of the transfer. */
  askFor(ms: number, peers: Iterable<string>, onAcknowledged: Awaited['onAcknowledged'], expired: () => void): number {
    const token = ++this.#serial
    const pending = new Set(peers)
    const timer = this.#transit.after(ms, pending, () => {
      this.#awaited.delete(token)
      expired()
    })
    return this.#ask(token, pending, onAcknowledged, timer)
  }

  #ask(token: number, peers: Set<string>, onAcknowledged: Awaited['onAcknowledged'], timer: Timer | undefined): number {
    this.#awaited.add({ number: token, peers, onAcknowledged, timer })
    return token
  }

  /** The peers that have not answered. */
  pending(token: number): string[] {
    return [...(this.#awaited.get(token)?.peers ?? [])]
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
