/** Sends consensus responses to one remote client. */

import { encodeAnswers } from '../../../protocols/consensus/codec.ts'
import { FRAME_BYTES, Kind, MAX_BATCH } from '../../../protocols/consensus/constants.ts'
import type { Answer, Done } from '../../../protocols/consensus/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { microtask } from '../../base/microtask.ts'
import type { Link } from '../../links/types.ts'
import type { Requester } from './server.ts'

/** Limit on queued large responses. It matches a link's own queue. */
const MAX_QUEUED_BYTES = 8 * 2 ** 20

/** Small responses are batched, and large ones are chunked. */
export class PeerRequester implements Requester {
  readonly open = new Map<number, () => void>()
  /** The number of unanswered calls. */
  waiting = 0
  readonly #link: Link
  #answers: Answer[] = []
  #bytes = 0
  /** Serialises large responses, so that chunks of two attempts cannot interleave. */
  #large = Promise.resolve()
  #largeBytes = 0
  /** The size of the small responses that the link's queue had no room for. */
  #overflowBytes = 0

  constructor(link: Link) {
    this.#link = link
  }

  get peer(): string {
    return this.#link.peer
  }

  get full(): boolean {
    return this.#largeBytes >= MAX_QUEUED_BYTES || this.#overflowBytes > 0
  }

  answer(answer: Answer): void {
    this.waiting--
    if (this.#link.closed) return
    if ('value' in answer && answer.value.length > FRAME_BYTES) {
      this.#largeBytes += answer.value.length
      this.#large = this.#large.then(() => this.#sendChunked(answer))
      return
    }
    if (this.#answers.length === 0) microtask(() => this.#flush())
    this.#answers.push(answer)
    this.#bytes += 'code' in answer ? 256 : answer.value.length + 16
    if (this.#bytes >= FRAME_BYTES || this.#answers.length >= MAX_BATCH) this.#flush()
  }

  close(): void {
    for (const forget of this.open.values()) forget()
    this.open.clear()
  }

  #flush(): void {
    const answers = this.#answers
    if (answers.length === 0 || this.#link.closed) return
    this.#answers = []
    this.#bytes = 0
    const frame = encodeAnswers(answers)
    try {
      this.#link.send(Kind.answer, frame, true)
    } catch (error) {
      if ((error as MeshError).code !== 'ERR_QUEUE_FULL' || this.#overflowBytes >= MAX_QUEUED_BYTES) this.#fail(error)
      else {
        const copy = new Uint8Array(frame)
        this.#overflowBytes += copy.length
        this.#large = this.#large.then(() => this.#sendOverflow(copy))
      }
    }
  }

  async #sendOverflow(frame: Uint8Array): Promise<void> {
    try {
      await this.#link.drained()
      this.#link.send(Kind.answer, frame, true)
    } catch (error) {
      this.#fail(error)
    } finally {
      this.#overflowBytes -= frame.length
    }
  }

  /** Sends chunks as the link drains. */
  async #sendChunked({ value, ...answer }: Done): Promise<void> {
    try {
      if (this.#link.writable === false) await this.#link.drained()
      for (let at = 0; at < value.length; at += FRAME_BYTES) {
        const part = value.subarray(at, at + FRAME_BYTES)
        if (!this.#send([{ ...answer, value: part, rest: value.length - at - part.length }])) await this.#link.drained()
      }
    } catch (error) {
      this.#fail(error)
    } finally {
      this.#largeBytes -= value.length
    }
  }

  #send(answers: readonly Answer[]): boolean {
    return this.#link.send(Kind.answer, encodeAnswers(answers), true)
  }

  /** The client repeats a call only on a new link, so a response must not be dropped while this one lives. */
  #fail(error: unknown): void {
    if (!(error instanceof MeshError)) throw error
    if (!this.#link.closed) this.#link.abort(error)
  }
}
