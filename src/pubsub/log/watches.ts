/** Notifies a waiting `publish()` when log readers have been sent its message. */

export interface Watched {
  readonly peer: string
  /** The last sequence number passed to the link. */
  readonly written: number
}

interface Watch<Reader> {
  readonly sequence: number
  readonly left: Set<Reader>
  readonly reached: (peer: string) => void
}

export class Watches<Reader extends Watched> {
  readonly #watches = new Set<Watch<Reader>>()

  /** Calls `reached` once per reader, possibly synchronously. Returns a cancel function. */
  begin(readers: readonly Reader[], sequence: number, reached: (peer: string) => void): () => void {
    const watch = { sequence, left: new Set(readers), reached }
    this.#watches.add(watch)
    for (const reader of readers) this.#check(watch, reader)
    return () => void this.#watches.delete(watch)
  }

  /** Called after the reader was sent more entries. */
  written(reader: Reader): void {
    for (const watch of this.#watches) this.#check(watch, reader)
  }

  #check(watch: Watch<Reader>, reader: Reader): void {
    if (reader.written >= watch.sequence && watch.left.delete(reader)) watch.reached(reader.peer)
  }
}
