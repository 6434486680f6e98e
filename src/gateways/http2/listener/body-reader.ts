/** Async iterator over an HTTP/2 body, with backpressure. */

import type { MeshError } from '../../../../protocols/errors.ts'
import type { StreamOwner } from './owned-stream.ts'

/** A quarter of the stream window. */
const HIGH_WATER_BYTES = 2 ** 18
/** Even a tiny chunk retains the buffer that it was read into, so it counts for at least this much. */
const MIN_CHUNK_BYTES = 1_024

interface BodyReaderOptions {
  /** Creates the error for a truncated body. */
  brokenOff: () => MeshError
  /** Called when there is capacity again after `received` returned false. */
  resume: () => void
  /** Called with the size of each chunk as it arrives. */
  arrived?: (bytes: number) => void
  /** Called when the reader starts or stops waiting for data. */
  waits?: (waiting: boolean) => void
}

export class BodyReader implements AsyncIterableIterator<Uint8Array, void>, StreamOwner {
  readonly #options: BodyReaderOptions
  #chunks: Uint8Array[] = []
  #read = 0
  #bytes = 0
  #full = false
  #ended = false
  #failure: MeshError | undefined
  #reader: PromiseWithResolvers<IteratorResult<Uint8Array, void>> | undefined

  constructor(options: BodyReaderOptions) {
    this.#options = options
  }

  received(chunk: Uint8Array): boolean {
    if (this.#ended) return false
    this.#options.arrived?.(chunk.length)
    const reader = this.#takeReader()
    if (reader !== undefined) {
      reader.resolve({ done: false, value: plain(chunk) })
      return true
    }
    this.#chunks.push(chunk)
    this.#bytes += weightOf(chunk)
    this.#full = this.#bytes >= HIGH_WATER_BYTES
    return !this.#full
  }

  complete(): void {
    if (this.#ended) return
    this.#ended = true
    this.#takeReader()?.resolve({ done: true, value: undefined })
  }

  closed(): void {
    if (this.#ended) return
    this.#ended = true
    this.#failure = this.#options.brokenOff()
    this.#takeReader()?.reject(this.#failure)
  }

  next(): Promise<IteratorResult<Uint8Array, void>> {
    const chunk = this.#chunks[this.#read]
    if (chunk !== undefined) return Promise.resolve({ done: false, value: this.#take(chunk) })
    if (this.#failure !== undefined) return Promise.reject(this.#failure)
    if (this.#ended) return Promise.resolve({ done: true, value: undefined })
    this.#options.waits?.(true)
    this.#reader = Promise.withResolvers()
    return this.#reader.promise
  }

  return(): Promise<IteratorResult<Uint8Array, void>> {
    this.#ended = true
    this.#chunks = []
    return Promise.resolve({ done: true, value: undefined })
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  #take(chunk: Uint8Array): Uint8Array {
    this.#bytes -= weightOf(chunk)
    if (++this.#read === this.#chunks.length) {
      this.#chunks = []
      this.#read = 0
      if (this.#full) {
        this.#full = false
        this.#options.resume()
      }
    }
    return plain(chunk)
  }

  /** Removes and returns the pending read. */
  #takeReader(): PromiseWithResolvers<IteratorResult<Uint8Array, void>> | undefined {
    const reader = this.#reader
    if (reader === undefined) return undefined
    this.#reader = undefined
    this.#options.waits?.(false)
    return reader
  }
}

function weightOf({ length }: Uint8Array): number {
  return Math.max(MIN_CHUNK_BYTES, length)
}

/** Views a Buffer as a plain Uint8Array. */
function plain(chunk: Uint8Array): Uint8Array {
  return new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length)
}
