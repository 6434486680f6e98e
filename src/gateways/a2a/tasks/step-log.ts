import type { Step } from './task-store.ts'

interface Link {
  /** Undefined in the last link. */
  next?: { readonly step: Step; readonly link: Link } | undefined
}

/**
 * Linked list of a task's changes that holds only its end. Each reader holds its own position, so readers need no
 * queues, a slow one delays nobody, and steps that all readers have passed are garbage.
 */
export class StepLog {
  readonly #waiting = new Set<() => void>()
  #last: Link = {}
  /** The last link at the previous `trim`. */
  #mark: WeakRef<Link> | undefined
  #isClosed = false

  push(step: Step): void {
    const link = {}
    this.#last.next = { step, link }
    this.#last = link
    for (const wake of this.#waiting) wake()
  }

  /** Ends the readers that have not reached the previous call, because they retain content that the task has dropped. */
  trim(): void {
    const mark = this.#mark?.deref()
    if (mark !== undefined) mark.next = undefined
    this.#mark = new WeakRef(this.#last)
  }

  close(): void {
    this.#isClosed = true
    for (const wake of this.#waiting) wake()
  }

  /** Returns a function that yields the steps from this moment on, until the log is closed or its signal is aborted. */
  reader(): (signal: AbortSignal) => AsyncIterable<Step> {
    const position = { link: this.#last }
    return (signal) => this.#read(position, signal)
  }

  async *#read(position: { link: Link }, signal: AbortSignal): AsyncGenerator<Step> {
    for (;;) {
      const { next } = position.link
      if (next !== undefined) {
        position.link = next.link
        yield next.step
      } else if (this.#isClosed || signal.aborted || position.link !== this.#last) return
      else await this.#changed(signal)
    }
  }

  #changed(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#waiting.delete(wake)
        signal.removeEventListener('abort', wake)
        resolve()
      }
      this.#waiting.add(wake)
      signal.addEventListener('abort', wake)
    })
  }
}
