/** Lets a replicated job give up its handler's slot while it only waits for its children. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { RunSlot } from '../../messaging/step.ts'

export interface SlotQueue {
  running: number
  /** The runs that want their slots back. They go ahead of queued jobs. */
  readonly returning: Set<Slot>
  advance(): void
}

export interface SlotRun {
  /** Undefined for the default. */
  readonly maxDuration: number | undefined
  /** Restarts `maxDuration`. */
  renew(): void
  interrupt(reason: MeshError): void
  /** Ends the run as if its handler had returned. */
  finish(): void
  /** Suspends `maxDuration`. */
  released(): void
}

/** Invariant: the run counts in `queue.running` unless `isReleased`. It must be closed before it ends. */
export class Slot implements RunSlot {
  isReleased = false
  readonly #queue: SlotQueue
  readonly #run: SlotRun
  #taken: PromiseWithResolvers<void> | undefined
  #isClosed = false

  constructor(queue: SlotQueue, run: SlotRun) {
    this.#queue = queue
    this.#run = run
  }

  get maxDuration(): number | undefined {
    return this.#run.maxDuration
  }

  release(): void {
    if (this.isReleased || this.#isClosed) return
    this.isReleased = true
    this.#queue.running--
    this.#run.released()
    this.#queue.advance()
  }

  reclaim(): Promise<void> | undefined {
    if (!this.isReleased) return undefined
    const { promise } = (this.#taken ??= Promise.withResolvers())
    this.#queue.returning.add(this)
    this.#queue.advance()
    return promise
  }

  take(): void {
    this.isReleased = false
    this.#queue.running++
    this.#queue.returning.delete(this)
    if (!this.#isClosed) this.#run.renew()
    this.#taken?.resolve()
    this.#taken = undefined
  }

  close(): void {
    this.#isClosed = true
    if (this.isReleased) this.take()
  }

  advanced(isChild: boolean): void {
    if ((isChild || this.maxDuration === undefined) && !this.#isClosed) this.#run.renew()
  }

  interrupt(reason: MeshError): void {
    this.#run.interrupt(reason)
  }

  abandon(): void {
    this.#run.finish()
  }
}
