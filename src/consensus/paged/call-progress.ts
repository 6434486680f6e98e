/** The progress of a call over all of its attempts. */

import { MeshError } from '../../../protocols/errors.ts'

/** After this many attempts have advanced and then failed, the call is going in circles. */
const MAX_SETBACKS = 3

export class CallProgress {
  /** When the call, its commit or its reply was last seen to advance, in monotonic ms. A prompt call never sets it. */
  movedAt = Number.NEGATIVE_INFINITY
  /** Says how far the open attempt has come, if it waits for a transfer. */
  describe: (() => string | undefined) | undefined
  readonly #onMoved: (() => void) | undefined
  #hasMoved = false
  #setbacks = 0

  constructor(onMoved?: () => void) {
    this.#onMoved = onMoved
  }

  moved(at: number): void {
    this.#hasMoved = true
    this.#onMoved?.()
    if (this.#setbacks < MAX_SETBACKS) this.movedAt = Math.max(this.movedAt, at)
  }

  /** The attempt has failed, so its transfer must begin again. */
  failed(): void {
    if (this.#hasMoved) this.#setbacks++
    this.#hasMoved = false
  }

  /** The error for a caller's own timeout, if that has ended during a transfer. `isBehind` is for a later call. */
  timeoutError(isBehind = false): MeshError | undefined {
    const state = this.describe?.()
    if (state === undefined) return undefined
    const place = isBehind ? 'behind another, ' : ''
    return new MeshError('ERR_TIMEOUT', `The call timed out ${place}${state}. Raise the timeout, or leave it out.`)
  }
}
