/** Decides which failed and cancelled children a retry runs again. */

import { CHILD_KEY_CHARS } from '../../messaging/step.ts'
import { Status } from '../core/rows.ts'
import type { JobState } from '../replica/job-state.ts'
import { storedSteps } from './step-reader.ts'

/** An instance is valid for one call, because it reads the steps of each parent once. */
export class WantedChildren {
  readonly #state: JobState
  /** By the parent's sequence number. */
  readonly #replaced = new Map<number, Promise<Set<string>>>()

  constructor(state: JobState) {
    this.#state = state
  }

  /**
   * A parent does not want a child if it has gone on after the child's error. One that has succeeded must have done so,
   * unless the child ended later.
   */
  async isWanted(child: number, parent: number): Promise<boolean> {
    const { status, endsAt, sequence } = this.#state.table.rows
    if (status[parent] === Status.succeeded && endsAt[child]! <= endsAt[parent]!) return false
    // A parent that was undone must repeat its steps first, so it retries each child when it reaches it.
    const { undo, redoneAt = 0 } =
      (await this.#state.readPartly(parent, undefined, ({ update }) => update?.setbacks)) ?? {}
    if (undo !== undefined || endsAt[child]! <= redoneAt) return false
    if (!this.#replaced.has(sequence[parent]!)) this.#replaced.set(sequence[parent]!, this.#readReplaced(parent))
    const replaced = await this.#replaced.get(sequence[parent]!)!
    if (replaced.size === 0) return true
    const id = await this.#state.readPartly(child, undefined, ({ job }) => job.id)
    return id !== undefined && !replaced.has(id.slice(-CHILD_KEY_CHARS))
  }

  /**
   * The ends of the ids of the children whose latest outcome is an error that the next attempt may not ask for again.
   */
  async #readReplaced(parent: number): Promise<Set<string>> {
    const errors = new Map<string, number>()
    const nested = new Map<number, readonly number[]>()
    const wanted = new Set<number>()
    for await (const { key, isChild, details, position } of storedSteps(this.#state, parent)) {
      if (details?.kind === 'retry') for (const error of details.wanted) wanted.add(error)
      else if (details?.kind === 'error' && !isChild) nested.set(position, details.wanted)
      else if (details?.kind === 'error') errors.set(key, position)
      else errors.delete(key)
    }
    for (const error of wanted) for (const inner of nested.get(error) ?? []) wanted.add(inner)
    const replaced = errors.entries().filter(([, position]) => !wanted.has(position))
    return new Set(replaced.map(([key]) => key.slice(-CHILD_KEY_CHARS)))
  }
}
