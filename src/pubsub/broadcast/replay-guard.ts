/** Replay protection for broadcast packets, persisted across restarts. */

import type { Clock } from '../../base/ports.ts'
import type { Store } from '../../storage/types.ts'
import type { PubSubLimits } from '../common/limits.ts'
import { ReplayWindow } from './core/replay-window.ts'

/** Store key of the largest known lead of a publisher's clock, in ms. */
const LEAD_KEY = 'publish-subscribe/lead'

export class ReplayGuard {
  readonly #clock: Clock
  readonly #recency: ReplayWindow
  #store: Store | undefined

  constructor(clock: Clock, limits: PubSubLimits['recency']) {
    this.#clock = clock
    this.#recency = new ReplayWindow(clock.now(), limits)
  }

  async open(store: Store): Promise<void> {
    this.#store = store
    const lead = await store.get(LEAD_KEY)
    if (lead !== undefined) this.#recency.resume(Number(Buffer.from(lead).toString()), this.#clock.now())
  }

  /** Whether to accept a relayed packet signed at `time` (wall-clock ms). */
  accepts(time: number): boolean {
    const now = this.#clock.now()
    const lead = this.#recency.leadOf(time, now)
    if (lead !== undefined) void this.#remember(lead)
    return this.#recency.accepts(time, now)
  }

  /** Records the eviction of a stream whose last packet was signed at `time`. */
  forgot(time: number): void {
    this.#recency.forgot(time)
  }

  /** Until the lead is stored, packets that far ahead are fetched from their publishers. */
  async #remember(lead: number): Promise<void> {
    try {
      await this.#store?.write([{ key: LEAD_KEY, value: Buffer.from(`${lead}`) }])
      this.#recency.remembered(lead)
    } catch {
      // The next packet retries the write.
    }
  }
}
