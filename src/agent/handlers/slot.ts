/** Lets a replicated job give up its handler's slot while it only waits. */

import type { MeshError, RetryOptions } from '../../../protocols/errors.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { JobOutput } from '../../messaging/point-to-point/inbound.ts'
import type { ErrorClass, RunSlot } from '../../messaging/step.ts'

/** How long returning runs wait while no slot becomes free. */
const STALL_MS = 3_000

export interface SlotQueue {
  running: number
  readonly retries: RetryOptions | undefined
  readonly errors: readonly ErrorClass[]
  readonly returning: ReturningRuns
  readonly parked: Set<JobOutput>
  advance(): void
}

/**
 * The runs that want their slots back. They go ahead of queued jobs. If the queue stalls, they get as many extra slots as
 * it has regular ones, because the runs in those may be waiting for a permit that a returning run holds.
 */
export class ReturningRuns {
  readonly slots: Set<Slot> = new Set()
  readonly #clock: Clock
  #timer: Timer | undefined
  #isStalled = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  admit(queue: SlotQueue, concurrency: number): void {
    for (const slot of this.slots) {
      if (queue.running < concurrency) this.#reset()
      else if (!this.#isStalled || queue.running >= 2 * concurrency) break
      slot.take()
    }
    if (this.slots.size === 0 || this.#isStalled) return
    this.#timer ??= this.#clock.after(STALL_MS, () => {
      this.#isStalled = true
      queue.advance()
    })
  }

  delete(slot: Slot): void {
    if (this.slots.delete(slot) && this.slots.size === 0) this.#reset()
  }

  #reset(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#isStalled = false
  }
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
  /** See `RunSlot`. A run that ends while it is parked has nothing left to free. */
  park(): void
  unpark(): boolean
}

/** Invariant: the run counts in `queue.running` unless `isReleased`. It must be closed before it ends. */
export class Slot implements RunSlot {
  isReleased = false
  isParked = false
  advancedAt: number | undefined
  readonly #clock: Clock
  readonly #queue: SlotQueue
  readonly #job: JobOutput
  readonly #run: SlotRun
  #taken: PromiseWithResolvers<void> | undefined
  #isClosed = false

  constructor(clock: Clock, queue: SlotQueue, job: JobOutput, run: SlotRun) {
    this.#job = job
    this.#clock = clock
    this.#queue = queue
    this.#run = run
  }

  get maxDuration(): number | undefined {
    return this.#run.maxDuration
  }

  get retries(): RetryOptions | undefined {
    return this.#queue.retries
  }

  get errors(): readonly ErrorClass[] {
    return this.#queue.errors
  }

  release(): void {
    if (this.isReleased || this.#isClosed) return
    this.isReleased = true
    this.#queue.running--
    this.#run.released()
    this.#queue.advance()
  }

  park(): void {
    if (this.#isClosed) return
    this.release()
    this.isParked = true
    this.#queue.parked.add(this.#job)
    this.#run.park()
  }

  unpark(): boolean {
    if (this.#isClosed) return true
    if (!this.#run.unpark()) return false
    this.isParked = false
    return this.#queue.parked.delete(this.#job)
  }

  reclaim(): Promise<void> | undefined {
    if (!this.isReleased || this.isParked) return undefined
    const { promise } = (this.#taken ??= Promise.withResolvers())
    this.#queue.returning.slots.add(this)
    this.#queue.advance()
    return promise
  }

  take(): void {
    this.isReleased = false
    this.advancedAt = this.#clock.monotonic()
    this.#queue.running++
    this.#queue.returning.delete(this)
    if (!this.#isClosed) this.#run.renew()
    this.#taken?.resolve()
    this.#taken = undefined
  }

  close(): void {
    this.#isClosed = true
    if (this.isParked) this.#queue.parked.delete(this.#job)
    else if (this.isReleased) this.take()
  }

  advanced(isChild: boolean): void {
    this.advancedAt = this.#clock.monotonic()
    if ((isChild || this.maxDuration === undefined) && !this.#isClosed) this.#run.renew()
  }

  interrupt(reason: MeshError): void {
    this.#run.interrupt(reason)
  }

  abandon(): void {
    this.#run.finish()
  }
}
