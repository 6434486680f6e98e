/**
 * A node opens the control plane only once another node publishes in total order. A node that was away at that time
 * opens it late, and its subscriptions must then start among the publications that the log already has.
 */

import type { Clock } from '../../../base/ports.ts'
import { type OrderedPublication, SequenceReader } from '../../../consensus/total-order/sequence-reader.ts'
import type { OrderingClient } from '../../../consensus/total-order/types.ts'

export interface LateStartComponents {
  readonly clock: Clock
  readonly client: OrderingClient
  /** The publication's wall-clock time in ms, or NaN. */
  timeOf(publication: OrderedPublication): number
}

/** Unlike a reader from index 1, a reader from here reports what the log has compacted. No publication precedes it. */
const STRICT_START = 2

/** Reads the log once for all subscriptions. The log has no clock, so it goes by the times of the publications. */
export class LateStart {
  readonly #publications: { readonly index: number; readonly time: number }[] = []
  /** Resolves with the index after the log's last entry, once the log is read. */
  readonly #read = Promise.withResolvers<number>()
  readonly #clock: Clock
  #reader: SequenceReader | undefined
  #isStopped = false

  /** `end` resolves with the index after the log's last entry. */
  constructor({ clock, client, timeOf }: LateStartComponents, end: Promise<number>) {
    this.#clock = clock
    void end.then((last) => {
      if (this.#isStopped || last <= STRICT_START) return this.#read.resolve(last)
      this.#reader = new SequenceReader({
        clock,
        client,
        from: 1,
        awaited: false,
        open: () => true,
        begins: () => {},
        deliver: ({ index, publication }) => {
          if (index < last) this.#publications.push({ index, time: timeOf(publication) })
        },
        missing: () => {},
        passed: (next) => {
          if (next < last) return
          this.stop()
          this.#read.resolve(last)
        }
      })
    })
  }

  /** The first index for a subscription that was created at this wall-clock time. */
  async of(created: number): Promise<number> {
    const end = await this.#read.promise
    const now = this.#clock.now()
    const at = this.#publications.findIndex(({ time }) => time >= created && time <= now)
    return at === 0 ? STRICT_START : (this.#publications[at]?.index ?? end)
  }

  stop(): void {
    this.#isStopped = true
    this.#reader?.stop()
  }
}
