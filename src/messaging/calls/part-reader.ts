import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Credit } from '../../../protocols/framing/messages.ts'
import { PART_WINDOW } from '../../../protocols/request-response/constants.ts'
import { CreditWindow, type WindowPath } from '../../links/flow/credit-window.ts'

interface Part {
  message: WireMessage
  bytes: number
}

const MIN_WINDOW: Credit = { frames: PART_WINDOW.parts, bytes: PART_WINDOW.bytes }

/** Returns the budget of a finished stream whose buffered parts were never read. */
const abandoned = new FinalizationRegistry<CreditWindow>((window) => window.release())

/**
 * The receiving end of a request or reply stream. It buffers at most one window and grants credit as parts are read. It
 * supports one reader, and leaving the loop early cancels the stream.
 *
 * The window grows only while the reader waits for parts, so a slow reader keeps the initial one.
 */
export class PartReader implements AsyncIterableIterator<WireMessage> {
  /** All credit granted so far, beyond the initial window. */
  readonly granted = { parts: 0, bytes: 0 }
  readonly #grant: (parts: number, bytes: number) => void
  readonly #cancel: () => void
  readonly #window: CreditWindow
  /** Buffered parts are read from the end of `#older`, and added to `#newer`. `shift()` is slow on a long array. */
  #older: Part[] = []
  #newer: Part[] = []
  #bytes = 0
  #ended = false
  #failure: unknown
  #waiting: PromiseWithResolvers<IteratorResult<WireMessage>> | undefined

  /** Without a `path`, the window is fixed. */
  constructor(grant: (parts: number, bytes: number) => void, cancel: () => void, path?: WindowPath) {
    this.#grant = grant
    this.#cancel = cancel
    this.#window = new CreditWindow(MIN_WINDOW, path)
  }

  get #buffered(): number {
    return this.#older.length + this.#newer.length
  }

  /** Throws `ERR_PROTOCOL` for a part beyond the window. */
  push(message: WireMessage, bytes: number): void {
    if (this.#ended) return
    if (this.#buffered >= this.#window.frames || this.#bytes >= this.#window.bytes) {
      throw new MeshError('ERR_PROTOCOL', 'The peer sent more stream parts than its window allows.')
    }
    if (this.#waiting !== undefined) {
      this.#waiting.resolve({ done: false, value: message.detach() })
      this.#waiting = undefined
      this.#consumed(bytes)
      return
    }
    message.detach().park()
    this.#newer.push({ message, bytes })
    this.#bytes += bytes
  }

  end(): void {
    this.#close()
    this.#waiting?.resolve({ done: true, value: undefined })
    this.#waiting = undefined
  }

  /** Buffered parts are still delivered before the error. */
  fail(error: unknown): void {
    if (this.#ended) return
    this.#failure = error
    this.#close()
    this.#waiting?.reject(error)
    this.#waiting = undefined
  }

  next(): Promise<IteratorResult<WireMessage>> {
    if (this.#older.length === 0 && this.#newer.length > 0) {
      const emptied = this.#older
      this.#older = this.#newer.reverse()
      this.#newer = emptied
    }
    const part = this.#older.pop()
    if (part !== undefined) {
      this.#bytes -= part.bytes
      this.#consumed(part.bytes)
      return Promise.resolve({ done: false, value: part.message })
    }
    if (this.#ended) {
      const failure = this.#failure
      this.#failure = undefined
      return failure === undefined ? Promise.resolve({ done: true, value: undefined }) : Promise.reject(failure)
    }
    if (this.#window.undersized) this.#send(this.#window.grow())
    this.#waiting = Promise.withResolvers()
    return this.#waiting.promise
  }

  return(): Promise<IteratorResult<WireMessage>> {
    if (!this.#ended) this.#cancel()
    this.#older.length = this.#newer.length = this.#bytes = 0
    this.#failure = undefined
    this.end()
    return Promise.resolve({ done: true, value: undefined })
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return()
  }

  /** Parts that are still buffered keep their share of the budget. */
  #close(): void {
    this.#window.release(this.#buffered, this.#bytes)
    if (!this.#ended && this.#window.grown) abandoned.register(this, this.#window)
    this.#ended = true
  }

  #consumed(bytes: number): void {
    if (this.#ended) this.#window.release(this.#buffered, this.#bytes)
    else this.#send(this.#window.consume(bytes))
  }

  #send(credit: Credit | undefined): void {
    if (credit === undefined) return
    this.granted.parts += credit.frames
    this.granted.bytes += credit.bytes
    this.#grant(credit.frames, credit.bytes)
  }
}
