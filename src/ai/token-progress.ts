import type { StreamPart } from './sdk-types.ts'
import type { ModelDelta } from './types.ts'

const INTERVAL_MS = 100

/**
 * Batches the tokens of one stream. It reports the first ones at once, and later ones at most once in each interval.
 * Create and use it within the step, which then labels and stores the progress.
 */
export class TokenProgress {
  readonly #report: (delta: ModelDelta) => void
  #type: ModelDelta['type'] = 'text'
  #text = ''
  #timer: NodeJS.Timeout | undefined
  /** What `report` has thrown in a timer, where it would end the process. */
  #failure: { readonly error: unknown } | undefined

  constructor(report: (delta: ModelDelta) => void) {
    this.#report = report
  }

  add(part: StreamPart): void {
    if (part.type !== 'text-delta' && part.type !== 'reasoning-delta') return
    const type = part.type === 'text-delta' ? 'text' : 'reasoning'
    if (type !== this.#type) this.flush()
    this.#type = type
    this.#text += part.delta
    if (this.#timer === undefined) this.#tick()
  }

  #tick(): void {
    // The other half of a cut character is still to come.
    const length = this.#text.length - Number(/[\ud800-\udbff]$/.test(this.#text))
    this.#timer = length === 0 ? undefined : setTimeout(() => this.#tick(), INTERVAL_MS)
    try {
      this.flush(length)
    } catch (error) {
      this.#failure = { error }
    }
  }

  flush(length = this.#text.length): void {
    if (this.#failure !== undefined) throw this.#failure.error
    const text = this.#text.slice(0, length).toWellFormed()
    this.#text = this.#text.slice(length)
    if (text !== '') this.#report({ type: this.#type, text })
  }

  stop(): void {
    clearTimeout(this.#timer)
  }
}
