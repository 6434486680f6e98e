/** Flow control for broadcasts, which gossipsub does not provide. */

import type { Ask } from '../../../protocols/publish-subscribe/messages.ts'
import type { RandomSource } from '../../base/ports.ts'
import type { Acknowledgements } from '../common/acknowledgements.ts'

/** The second receiver covers for a lost acknowledgement. */
const SAMPLED = 2

/**
 * Send window. After each quarter of the window, a packet asks two random receivers for an acknowledgement. The first
 * answer, or a timeout, frees those bytes.
 */
export class BroadcastWindow {
  readonly #limit: number
  readonly #timeoutMs: number
  readonly #acknowledgements: Acknowledgements
  readonly #rng: RandomSource
  readonly #resume: () => void
  #outstanding = 0
  #unasked = 0

  /** `resume` is called when bytes are freed. */
  constructor(
    limit: number,
    timeoutMs: number,
    acknowledgements: Acknowledgements,
    rng: RandomSource,
    resume: () => void
  ) {
    this.#resume = resume
    this.#limit = limit
    this.#timeoutMs = timeoutMs
    this.#acknowledgements = acknowledgements
    this.#rng = rng
  }

  get open(): boolean {
    return this.#outstanding < this.#limit
  }

  /** Charges `bytes` to the window. Returns an acknowledgement request when one is due. */
  spend(bytes: number, peers: readonly string[]): Ask | undefined {
    if (peers.length === 0) return undefined
    this.#outstanding += bytes
    this.#unasked += bytes
    if (this.#unasked < this.#limit / 4) return undefined
    const freed = this.#unasked
    this.#unasked = 0
    let done = false
    const free = () => {
      if (done) return
      done = true
      this.#outstanding -= freed
      this.#resume()
    }
    const asked = this.#sample([...peers])
    return { token: this.#acknowledgements.askFor(this.#timeoutMs, asked, free, free), peers: asked }
  }

  #sample(peers: string[]): string[] {
    const sample: string[] = []
    while (sample.length < SAMPLED && peers.length > 0) {
      sample.push(...peers.splice(Math.floor(this.#rng.random() * peers.length), 1))
    }
    return sample
  }
}
