/**
 * Broadcasts the changes of an A2A task to the clients that follow it. A `Step` here is one such change, and is
 * unrelated to the steps of a job.
 */

import type { Step } from './task-store.ts'

/** A position in the log, between two steps. */
interface Link {
  /** The following step and the position after it. Undefined at the tail, and where `trim` has cut the list. */
  next?: { readonly step: Step; readonly link: Link } | undefined
}

/**
 * Broadcast channel built on a singly linked list. The log references only the tail, and each reader references its own
 * position. Readers therefore need no queues, a slow reader delays neither the task nor other readers, and the garbage
 * collector frees the steps that all readers have passed.
 *
 * Invariant: a reader gets the steps pushed after its creation in order and without gaps. A reader that falls too far
 * behind ends early instead of skipping steps (see `trim`).
 */
export class StepLog {
  /** Callbacks that wake the readers that have reached the tail. */
  readonly #waitingReaders = new Set<() => void>()
  #tail: Link = {}
  /** Where the next `trim` cuts the list. A strong reference would keep all later steps in memory. */
  #tailAtLastTrim: WeakRef<Link> | undefined
  #isClosed = false

  push(step: Step): void {
    const link = {}
    this.#tail.next = { step, link }
    this.#tail = link
    for (const wake of this.#waitingReaders) wake()
  }

  /**
   * Bounds the memory that a stalled reader retains. `TaskTable` calls it when a task has discarded old content, which
   * no longer counts towards the table's limits but is still referenced by unread steps.
   *
   * It cuts the list where the tail was at the previous call, so readers have the time between two calls to catch up. A
   * reader that has not passed the cut ends when it gets there.
   */
  trim(): void {
    const cutPoint = this.#tailAtLastTrim?.deref()
    if (cutPoint !== undefined) cutPoint.next = undefined
    this.#tailAtLastTrim = new WeakRef(this.#tail)
  }

  /** Ends each reader once it has read its remaining steps. */
  close(): void {
    this.#isClosed = true
    for (const wake of this.#waitingReaders) wake()
  }

  /**
   * Creates a reader at the tail, and returns the function that starts it. The position is fixed now, so that no step
   * is lost between a snapshot of the task and the start of the iteration. Aborting the signal ends the reader once it
   * has caught up.
   */
  reader(): (signal: AbortSignal) => AsyncIterable<Step> {
    const position = { link: this.#tail }
    return (signal) => this.#read(position, signal)
  }

  /** Follows the list. A link that has no successor and is not the tail has been cut by `trim`. */
  async *#read(position: { link: Link }, signal: AbortSignal): AsyncGenerator<Step> {
    for (;;) {
      const { next } = position.link
      if (next !== undefined) {
        position.link = next.link
        yield next.step
      } else if (this.#isClosed || signal.aborted || position.link !== this.#tail) return
      else await this.#whenChanged(signal)
    }
  }

  /** Resolves at the next `push` or `close`, or when the signal is aborted. */
  #whenChanged(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#waitingReaders.delete(wake)
        signal.removeEventListener('abort', wake)
        resolve()
      }
      this.#waitingReaders.add(wake)
      signal.addEventListener('abort', wake)
    })
  }
}
