/** One reusable buffer for a small message. Its views are cached, because creating one costs more than filling it. */
export class Scratch {
  readonly buffer = new Uint8Array(512)
  readonly #views: (Uint8Array | undefined)[] = new Array(this.buffer.length + 1).fill(undefined)

  /** The first `length` bytes. Valid until the buffer is written again. */
  view(length: number): Uint8Array {
    return (this.#views[length] ??= this.buffer.subarray(0, length))
  }
}
