/** The receive window of a link or a stream, in frames and in bytes. */

import type { Credit } from '../../../protocols/framing/messages.ts'
import {
  AdaptiveWindow,
  isLongPath,
  MAX_WINDOW_BYTES,
  MAX_WINDOW_MESSAGES,
  MESSAGE_OVERHEAD_BYTES,
  type WindowBudget
} from '../../base/core/flow/adaptive-window.ts'

/** What a window needs to adapt to the path to its sender. */
export interface WindowPath {
  readonly budget: WindowBudget
  /** Monotonic ms. */
  now(): number
  /** The minimum round-trip time in ms, if it is known. */
  roundTrip(): number | undefined
}

/** Counts consumed frames and decides when to grant credit. On a short path it is fixed, and allocates no estimator. */
export class CreditWindow {
  /** The current size. */
  frames: number
  bytes: number
  /** Whether `grow` may have credit to grant. */
  undersized = false
  readonly #min: Credit
  readonly #path: WindowPath | undefined
  #adaptive: { readonly frames: AdaptiveWindow; readonly bytes: AdaptiveWindow } | undefined
  /** Consumed since the last grant, and the amounts at which the next one is due. */
  #frames = 0
  #bytes = 0
  #dueFrames: number
  #dueBytes: number

  constructor(min: Credit, path: WindowPath | undefined) {
    this.#min = min
    this.#path = path
    this.frames = min.frames
    this.bytes = min.bytes
    this.#dueFrames = min.frames >> 1
    this.#dueBytes = min.bytes >> 1
  }

  /** Whether the window holds some of the budget. */
  get grown(): boolean {
    return this.frames > this.#min.frames || this.bytes > this.#min.bytes
  }

  /** Records one consumed frame. Returns the credit to add, if a grant is due. */
  consume(bytes: number): Credit | undefined {
    this.#bytes += bytes
    return ++this.#frames < this.#dueFrames && this.#bytes < this.#dueBytes ? undefined : this.#grant()
  }

  /** Call when the consumer has run out of frames. Returns the credit to add, if any. */
  grow(): Credit | undefined {
    this.undersized = false
    if (this.#adaptive === undefined) return undefined
    return this.#resized(this.#adaptive.frames.grow(), this.#adaptive.bytes.grow())
  }

  /** Call when no more frames will arrive. Returns the budget, except for what is still buffered. */
  release(frames = 0, bytes = 0): void {
    if (this.#adaptive === undefined) return
    this.undersized = false
    this.#adaptive.frames.release(frames)
    this.#adaptive.bytes.release(bytes)
    this.#resized(0, 0)
  }

  #grant(): Credit | undefined {
    const consumed = { frames: this.#frames, bytes: this.#bytes }
    this.#frames = this.#bytes = 0
    const roundTrip = this.#path?.roundTrip()
    if (this.#adaptive === undefined && !isLongPath(roundTrip)) return consumed
    const { frames, bytes } = (this.#adaptive ??= this.#createAdaptive())
    const now = this.#path!.now()
    const credit = this.#resized(
      frames.consume(consumed.frames, now, roundTrip),
      bytes.consume(consumed.bytes, now, roundTrip)
    )
    this.undersized = frames.undersized || bytes.undersized
    this.#dueFrames = frames.step
    this.#dueBytes = bytes.step
    return credit
  }

  #resized(frames: number, bytes: number): Credit | undefined {
    this.frames = this.#adaptive!.frames.size
    this.bytes = this.#adaptive!.bytes.size
    return frames === 0 && bytes === 0 ? undefined : { frames, bytes }
  }

  #createAdaptive(): { frames: AdaptiveWindow; bytes: AdaptiveWindow } {
    const { budget } = this.#path!
    const { frames, bytes } = this.#min
    return {
      frames: new AdaptiveWindow({ min: frames, max: MAX_WINDOW_MESSAGES, cost: MESSAGE_OVERHEAD_BYTES }, budget),
      bytes: new AdaptiveWindow({ min: bytes, max: MAX_WINDOW_BYTES, cost: 1 }, budget)
    }
  }
}
