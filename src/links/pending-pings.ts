/** Tracks a link's outstanding pings (echo frames) and measures their round-trip time. */

import { Cursor, MAX_VARINT, writeVarint } from '../../protocols/envelope/bytes/varint.ts'
import { MeshError } from '../../protocols/errors.ts'

interface Ping {
  readonly at: number
  readonly answer: PromiseWithResolvers<number>
}

/** Outstanding pings keep a link open, so a peer that ignores this many loses the link. */
const MAX_PENDING = 64

export class PendingPings {
  readonly #pending = new Map<number, Ping>()
  #last = 0

  get awaited(): boolean {
    return this.#pending.size > 0
  }

  /** Whether the limit of outstanding pings is reached. */
  get unanswered(): boolean {
    return this.#pending.size >= MAX_PENDING
  }

  /** Returns the frame body to send and a promise of the round-trip time in ms. `now` is monotonic. */
  ask(now: number): { body: Uint8Array; answer: Promise<number> } {
    const number = ++this.#last
    const answer = Promise.withResolvers<number>()
    this.#pending.set(number, { at: now, answer })
    const body = new Uint8Array(MAX_VARINT)
    return { body: body.subarray(0, writeVarint(body, 0, number)), answer: answer.promise }
  }

  /** Throws `ERR_MALFORMED`, `ERR_PROTOCOL`. */
  answered(body: Uint8Array, now: number): void {
    const number = new Cursor().open(body).varint()
    const ping = this.#pending.get(number)
    if (ping === undefined) throw new MeshError('ERR_PROTOCOL', `Received a reply to unknown ping ${number}`)
    this.#pending.delete(number)
    ping.answer.resolve(now - ping.at)
  }

  close(error: Error): void {
    for (const { answer } of this.#pending.values()) {
      answer.promise.catch(() => {})
      answer.reject(error)
    }
    this.#pending.clear()
  }
}
