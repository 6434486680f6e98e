/**
 * A last-writer-wins map. Replicas that have seen the same writes agree, regardless of arrival order, provided they use
 * the same `outranks`.
 */
export class LastWriterWins<Write extends { readonly key: string }> {
  readonly #winners = new Map<string, Write>()
  readonly #outranks: (write: Write, other: Write) => boolean

  constructor(outranks: (write: Write, other: Write) => boolean) {
    this.#outranks = outranks
  }

  /** The winning write of each key. */
  get winners(): ReadonlyMap<string, Write> {
    return this.#winners
  }

  /** Returns the losing write, which may be `write` itself. Returns undefined if the key was new. */
  put(write: Write): Write | undefined {
    const other = this.#winners.get(write.key)
    if (other !== undefined && !this.#outranks(write, other)) return write
    this.#winners.set(write.key, write)
    return other
  }

  /** Forgets the key without a tombstone, so any later write wins. */
  delete(key: string): boolean {
    return this.#winners.delete(key)
  }
}
