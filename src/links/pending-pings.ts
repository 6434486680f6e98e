import { Cursor, MAX_VARINT, writeVarint } from '../../protocols/envelope/varint.ts'
import { MeshError } from '../../protocols/errors.ts'

interface Asked {
  readonly at: number
  readonly answer: PromiseWithResolvers<number>
}

/** Echoes that may be awaited: whoever answers none of so many keeps a link open for nothing. A guess. */
const MAX = 64

/** Echoes that one end of a link waits for. */
export class PendingPings {
  readonly #asked = new Map<number, Asked>()
  #last = 0

  get awaited(): boolean {
    return this.#asked.size > 0
  }

  /** So many are awaited that the peer answers none. */
  get unanswered(): boolean {
    return this.#asked.size >= MAX
  }

  /** The body of the frame to send now, at `now` (monotonic ms), and the ms that its answer will have taken. */
  ask(now: number): { body: Uint8Array; answer: Promise<number> } {
    const number = ++this.#last
    const answer = Promise.withResolvers<number>()
    this.#asked.set(number, { at: now, answer })
    const body = new Uint8Array(MAX_VARINT)
    return { body: body.subarray(0, writeVarint(body, 0, number)), answer: answer.promise }
  }

  /** Throws `ERR_MALFORMED`, `ERR_PROTOCOL`. */
  answered(body: Uint8Array, now: number): void {
    const number = new Cursor().open(body).varint()
    const asked = this.#asked.get(number)
    if (asked === undefined)
      throw new MeshError('ERR_PROTOCOL', `an answer to an echo ${number} that was not asked for`)
    this.#asked.delete(number)
    asked.answer.resolve(now - asked.at)
  }

  close(error: Error): void {
    for (const { answer } of this.#asked.values()) {
      answer.promise.catch(() => {})
      answer.reject(error)
    }
    this.#asked.clear()
  }
}
