import { MeshError } from '../../../protocols/errors.ts'
import { PART_WINDOW } from '../../../protocols/request-response/constants.ts'

/** The flow-control window at the sending end of a request or reply stream. */
export class PartWindow {
  #parts: number = PART_WINDOW.parts
  #bytes: number = PART_WINDOW.bytes
  /** All credit received, beyond the initial window. */
  #grantedParts = 0
  #grantedBytes = 0
  #open: PromiseWithResolvers<void> | undefined
  #closed = false
  #reason: unknown
  /** Called when no more parts are wanted, so the source can be closed. */
  onClose: (() => void) | undefined

  get open(): boolean {
    return this.#parts > 0 && this.#bytes > 0
  }

  spend(bytes: number): void {
    this.#parts--
    this.#bytes -= bytes
  }

  raise(parts: number, bytes: number): void {
    this.#parts += parts
    this.#bytes += bytes
    this.#grantedParts += parts
    this.#grantedBytes += bytes
    if (this.open) this.#open?.resolve()
  }

  /** Adds the credit that is missing from these totals. */
  raiseTo(parts: number, bytes: number): void {
    this.raise(Math.max(0, parts - this.#grantedParts), Math.max(0, bytes - this.#grantedBytes))
  }

  /** Resolves when the next part may be sent; rejects once the stream was closed. */
  async wait(): Promise<void> {
    while (!this.open && !this.#closed) {
      this.#open = Promise.withResolvers()
      await this.#open.promise
    }
    if (this.#closed) throw this.#reason ?? new MeshError('ERR_ABORTED', 'The request has ended.')
  }

  /** Omit `reason` on success, to avoid creating an error that is rarely needed. */
  close(reason?: unknown): void {
    if (this.#closed) return
    this.#closed = true
    this.#reason = reason
    this.#open?.resolve()
    this.onClose?.()
  }
}
