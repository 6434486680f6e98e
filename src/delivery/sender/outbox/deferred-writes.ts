/** Defers the records of durable messages whose receivers answer faster than this node's disk. */

import type { Clock, Timer } from '../../../base/ports.ts'
import type { TrackedSend } from '../sends/tracked-send.ts'

/** The consecutive writes of one flow that are judged together. */
export const SAMPLE_WRITES = 512
/** A record is deferred for one to two ticks. A tick is longer than a minor garbage collection. */
export const TICK_MS = 15
/** How long a sample's verdict holds. It also limits how often a wrong one can delay a caller. */
export const PERIOD_TICKS = 32

/**
 * A message that is delivered before it is stored needs no record: `send()` resolves with 'delivered', and the record
 * is only deleted again. If that happens to half of a sample, the flow's records are deferred for one period, and those
 * of delivered messages are never written.
 *
 * Invariants:
 * - The `send()` of a deferred message has not resolved, so a crash may lose the message.
 * - Records are written in the order of sending.
 */
export class DeferredWrites {
  readonly #clock: Clock
  readonly #write: (send: TrackedSend) => void
  #sample = { flow: '', writes: 0, needless: 0 }
  /** The flow whose records are deferred. */
  #flow: string | undefined
  /** The messages from before the last tick, and since. Only those with `copy.deferred` still count. */
  #older: TrackedSend[] = []
  #newer: TrackedSend[] = []
  /** Set during a period. */
  #timer: Timer | undefined
  #stopped = false

  constructor(clock: Clock, write: (send: TrackedSend) => void) {
    this.#clock = clock
    this.#write = write
  }

  /** Counts a completed write that ran alongside its message's first attempt. */
  observe({ template: { flow }, gone }: TrackedSend): void {
    if (this.#timer !== undefined || this.#stopped) return
    if (flow !== this.#sample.flow || this.#sample.writes === SAMPLE_WRITES)
      this.#sample = { flow, writes: 0, needless: 0 }
    const sample = this.#sample
    if (gone) sample.needless++
    if (++sample.writes < SAMPLE_WRITES || sample.needless < SAMPLE_WRITES / 2) return
    this.#flow = flow
    this.#scheduleTick(PERIOD_TICKS)
  }

  accepts({ template }: TrackedSend): boolean {
    return template.flow === this.#flow
  }

  add(send: TrackedSend): void {
    send.copy.deferred = true
    this.#newer.push(send)
  }

  /** Writes all deferred records now. */
  flush(): void {
    if (this.#older.length + this.#newer.length === 0) return
    const sends = this.#older.concat(this.#newer).filter(isDeferred)
    this.#older = []
    this.#newer = []
    for (const send of sends) {
      send.copy.deferred = false
      this.#write(send)
    }
  }

  stop(): void {
    this.#stopped = true
    this.#flow = undefined
    this.#timer?.cancel()
    this.flush()
  }

  #scheduleTick(ticksLeft: number): void {
    this.#timer = ticksLeft === 0 ? undefined : this.#clock.after(TICK_MS, () => this.#tick(ticksLeft - 1))
  }

  #tick(ticksLeft: number): void {
    if (ticksLeft === 0 || this.#older.some(isDeferred)) {
      this.#flow = undefined
      this.flush()
    }
    this.#older = this.#newer
    this.#newer = []
    this.#scheduleTick(ticksLeft)
  }
}

function isDeferred({ copy }: TrackedSend): boolean {
  return copy.deferred
}
