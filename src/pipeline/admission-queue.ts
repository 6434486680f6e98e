import type { MeshError } from '../../protocols/errors.ts'
import type { Cancellable } from '../base/cancellation.ts'

/** A FIFO queue of `send()` calls that wait for pipeline capacity. New calls never overtake waiting ones. */
export class AdmissionQueue {
  readonly #hasCapacity: () => boolean
  readonly #waiting = new Set<{ enter: () => void; refuse: (error: MeshError) => void }>()
  #closed: MeshError | undefined

  constructor(hasCapacity: () => boolean) {
    this.#hasCapacity = hasCapacity
  }

  get waiting(): number {
    return this.#waiting.size
  }

  get closed(): MeshError | undefined {
    return this.#closed
  }

  /** Whether `pass` would admit an item immediately. */
  get free(): boolean {
    return this.#closed === undefined && this.#waiting.size === 0 && this.#hasCapacity()
  }

  /**
   * Calls `enter` as soon as there is capacity. Rejects with the signal's reason or the error that closed the queue.
   */
  pass<T>(enter: () => T, signal?: Cancellable): Promise<T> {
    if (this.#closed !== undefined) return Promise.reject(this.#closed)
    if (signal?.aborted === true) return Promise.reject(signal.reason)
    if (this.free) return Promise.resolve(enter())
    return new Promise((resolve, reject) => {
      const waiter = {
        enter: () => {
          signal?.removeEventListener('abort', abort)
          resolve(enter())
        },
        refuse: (error: MeshError) => {
          signal?.removeEventListener('abort', abort)
          reject(error)
        }
      }
      const abort = () => {
        this.#waiting.delete(waiter)
        reject(signal?.reason)
      }
      signal?.addEventListener('abort', abort, { once: true })
      this.#waiting.add(waiter)
    })
  }

  /** Admits waiting producers while there is capacity. */
  open(): void {
    for (const waiter of this.#waiting) {
      if (!this.#hasCapacity()) return
      this.#waiting.delete(waiter)
      waiter.enter()
    }
  }

  /** Refuses new feeders. Feeders that already wait are still let in. */
  stopAdmitting(error: MeshError): void {
    this.#closed ??= error
  }

  close(error: MeshError): void {
    this.#closed ??= error
    for (const waiter of this.#waiting) {
      this.#waiting.delete(waiter)
      waiter.refuse(this.#closed)
    }
  }
}
