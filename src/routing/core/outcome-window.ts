/** Sliding window over the outcomes of the latest calls. */
export class OutcomeWindow {
  calls = 0
  failures = 0
  readonly #size: number
  /** The newest outcome is the lowest bit, and 1 is a failure. */
  #bits = 0

  /** `size` is at most 32. */
  constructor(size: number) {
    this.#size = size
  }

  add(failed: boolean): void {
    if (this.calls < this.#size) this.calls++
    else this.failures -= (this.#bits >>> (this.#size - 1)) & 1
    this.#bits = (this.#bits << 1) | Number(failed)
    this.failures += Number(failed)
  }

  clear(): void {
    this.calls = this.failures = this.#bits = 0
  }
}
