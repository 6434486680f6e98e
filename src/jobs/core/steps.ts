/** The stored steps of one job. */

/** Steps are only appended. They are never dropped while the job's record is kept, unless a retry discards them all. */
export class Steps {
  /** The log index of the command that last discarded the job's steps, or 0. */
  readonly generation: number
  /** A fingerprint of the worker that stored the latest step. */
  writer = 0
  /** The charged size. */
  bytes = 0
  /** The steps that have an `undo`, and are not undone. */
  undoable = 0
  /** Where each step is stored. */
  readonly pages: number[] = []
  readonly items: number[] = []

  constructor(generation = 0) {
    this.generation = generation
  }

  get length(): number {
    return this.pages.length
  }
}
