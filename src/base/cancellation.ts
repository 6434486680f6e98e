/** A lightweight substitute for `AbortSignal` on hot paths. */

/** The subset of `AbortSignal` that calls use. */
export type Cancellable = Pick<AbortSignal, 'aborted' | 'reason'> & {
  addEventListener(type: 'abort', listener: () => void, options?: { once: boolean }): void
  removeEventListener(type: 'abort', listener: () => void): void
}

/**
 * Supports one listener at a time. A native signal doubles the cost of a pipeline stage, from 6 to 12 µs, and survives
 * young-generation collections.
 */
export class Cancellation implements Cancellable {
  aborted = false
  reason: unknown
  #listener: (() => void) | undefined

  addEventListener(_: 'abort', listener: () => void): void {
    this.#listener = listener
  }

  removeEventListener(_: 'abort', listener: () => void): void {
    if (this.#listener === listener) this.#listener = undefined
  }

  abort(reason: unknown): void {
    if (this.aborted) return
    this.aborted = true
    this.reason = reason
    this.#listener?.()
  }
}
