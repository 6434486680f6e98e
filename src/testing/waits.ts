/**
 * Tracks the promises that a test awaits on a simulated mesh. Virtual time advances automatically while any is pending.
 */

import type { AutoAdvance, VirtualTime } from './time.ts'

/**
 * `call` is a single operation. `part` is a sleep or the next item of a finite stream. `reading` is the next item of an
 * endless stream.
 */
export type WaitKind = 'call' | 'part' | 'reading'

/**
 * Limit on the automatic advance for readers that receive nothing. It spans many failure timeouts. Without it, a
 * background reader would advance time forever.
 */
const MAX_READER_IDLE_MS = 60_000
/**
 * Limit on the automatic advance while no call starts or ends. Without it, a call that never settles, such as `ready`
 * with too many peers, would keep a CPU busy forever.
 */
const MAX_CALL_IDLE_MS = 3_600_000

export class Waits implements AutoAdvance {
  readonly #time: VirtualTime
  /** Pending waits. The owner is the node or mesh that was called. */
  readonly #calls = new Set<{ owner: object }>()
  readonly #readings = new Set<{ owner: object }>()
  readonly #gone = new WeakSet<object>()
  /** Automatic advance in ms since any wait started or ended. */
  #quiet = 0
  /** Automatic advance in ms since a call started or ended. */
  #idle = 0

  constructor(time: VirtualTime) {
    this.#time = time
    time.autoAdvance = this
  }

  /** Advances time until the promise settles. Waits that start inside a simulated event are not tracked. */
  follow<T>(owner: object, kind: WaitKind, promise: Promise<T>): Promise<T> {
    if (this.#time.inSimulation || this.#gone.has(owner)) return promise
    const pending = kind === 'reading' ? this.#readings : this.#calls
    const wait = { owner }
    pending.add(wait)
    this.#renew(kind)
    this.#time.flow()
    return promise.finally(() => {
      pending.delete(wait)
      this.#renew(kind)
    })
  }

  /** Drops the waits of a stopped or crashed owner, because they may never settle. */
  forget(owner: object): void {
    this.#gone.add(owner)
    for (const pending of [this.#calls, this.#readings]) {
      for (const wait of pending) if (wait.owner === owner) pending.delete(wait)
    }
  }

  remaining(): number {
    const left = MAX_CALL_IDLE_MS - this.#idle
    if (this.#calls.size > 0) return left
    return this.#readings.size > 0 ? Math.min(left, MAX_READER_IDLE_MS - this.#quiet) : -1
  }

  passed(ms: number): void {
    this.#quiet += ms
    this.#idle += ms
  }

  scheduled(): void {
    this.#renew('call')
  }

  #renew(kind: WaitKind): void {
    this.#quiet = 0
    if (kind === 'call') this.#idle = 0
  }
}
