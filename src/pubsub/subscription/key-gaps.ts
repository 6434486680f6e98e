/** Turns the publications that a subscription cannot open for lack of keys into `ERR_GAP` errors. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import type { Clock } from '../../base/ports.ts'
import { authorOf } from '../../messaging/source.ts'
import type { KeyLoss } from '../../security/sealed/key-loss.ts'
import { missing } from '../common/gaps.ts'

/** A loss that follows the previous one after this long is reported again. */
const RUN_TIMEOUT_MS = 60_000

/** A run is a series of lost messages from one publisher with no delivery between them. It causes one error. */
export class KeyGaps {
  readonly #clock: Pick<Clock, 'monotonic'>
  /** The time of the last loss in each publisher's current run. */
  readonly #runs = new Map<string, number>()

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock
  }

  /** Returns the error for the first message of a run, and undefined for the others. */
  lost(publisher: string, { message, reason, details }: KeyLoss): MeshError | undefined {
    this.#expire()
    const isReported = this.#runs.has(publisher)
    this.#runs.set(publisher, this.#clock.monotonic())
    return isReported ? undefined : missing(publisher, message, { agent: details?.['agent'], reason })
  }

  delivered(message: Message): void {
    if (this.#runs.size === 0) return
    this.#runs.delete(authorOf(message.source).peer)
    this.#expire()
  }

  #expire(): void {
    const now = this.#clock.monotonic()
    for (const [publisher, lostAt] of this.#runs) if (now - lostAt >= RUN_TIMEOUT_MS) this.#runs.delete(publisher)
  }
}
