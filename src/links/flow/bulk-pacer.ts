/** Paces the bulk lane while the control lane to the same peer is active. */

import { RECORD_HEADER_BYTES } from '../../../protocols/resumption/constants.ts'
import type { Clock, Timer } from '../../base/ports.ts'

/** The control lane counts as active for this long after its last frame. */
const CONTROL_ACTIVE_MS = 20
/** Two full Noise messages, less a Yamux and a record header. One portion every 2 ms still gives 500 Mbit/s. */
export const PORTION_BYTES = 2 * 65_519 - 12 - RECORD_HEADER_BYTES
const PAUSE_MS = 2

/**
 * Without pauses, control requests queue behind bulk data in the socket and compete with it for CPU, which raises their
 * p99 latency about tenfold. A 1 ms pause removes only half of that increase.
 */
export class BulkPacer {
  readonly #clock: Clock
  readonly #resume: () => void
  #sent = 0
  #timer: Timer | undefined

  /** `resume` is called when a pause ends. */
  constructor(clock: Clock, resume: () => void) {
    this.#clock = clock
    this.#resume = resume
  }

  get pausing(): boolean {
    return this.#timer !== undefined
  }

  /** Records sent bytes. `controlUsedAt` is in monotonic ms. */
  sent(bytes: number, controlUsedAt: number): void {
    this.#sent += bytes
    if (this.#sent < PORTION_BYTES) return
    this.#sent = 0
    if (this.#clock.monotonic() - controlUsedAt > CONTROL_ACTIVE_MS) return
    this.#timer = this.#clock.after(PAUSE_MS, () => {
      this.#timer = undefined
      this.#resume()
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }
}
