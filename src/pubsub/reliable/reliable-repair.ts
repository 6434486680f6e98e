/** Fills gaps in at-least-once streams from publication logs. */

import type { NumberedBatch } from '../../../protocols/publish-subscribe/messages.ts'
import { backoff } from '../../base/core/retry.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { mayHaveReceived } from '../core/witness.ts'
import type { LogGap } from '../log/gap-repair.ts'
import { epochOfIncarnation } from '../log/stream-replica.ts'
import type { LocalSubscriptions } from '../subscription/local-subscriptions.ts'
import type { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import type { Reached, ReliableInbound } from './reliable-inbound.ts'

export interface ReliableRepairComponents {
  clock: Clock
  local: LocalSubscriptions<ReliableSubscription>
  inbound(publisher: string): ReliableInbound | undefined
  lost(publisher: string, batches: number | undefined): void
  /** Fills a gap from logs. Resolves with the sequence number that the subscription reached. */
  repair(subscription: ReliableSubscription, gap: LogGap): Promise<number>
  /** Called when the stream may resume. */
  repaired(publisher: string): void
}

/** Exponential backoff for asking peers about a departed publisher. The retries span about three hours. */
const RETRY_MS = 5_000
const MAX_BACKOFF_EXPONENT = 10

interface Gone {
  /** When the publisher was last known to be alive, in wall-clock ms. */
  readonly lived: number
  tries: number
  timer: Timer | undefined
}

/**
 * Reads from the publisher's log when its stream resumes, or from peers' replicas while it is gone. The stream is
 * paused during a repair.
 */
export class ReliableRepair {
  readonly #c: ReliableRepairComponents
  readonly #busy = new Set<string>()
  readonly #gone = new Map<string, Gone>()

  constructor(components: ReliableRepairComponents) {
    this.#c = components
  }

  /** Whether a repair is running. Batches that arrive meanwhile must be retransmitted. */
  busy(publisher: string): boolean {
    return this.#busy.has(publisher)
  }

  /** Whether every subscription has the log up to `to`. If not, starts a repair. */
  ensureComplete(
    publisher: string,
    inbound: ReliableInbound,
    { epoch, log, began }: NumberedBatch,
    to: number
  ): boolean {
    const reached = inbound.reached!
    const { ahead } = inbound
    const target = { epoch, log, sequence: to, time: this.#c.clock.now() }
    const has = (one: ReliableSubscription) => Math.max(reached.sequence, ahead?.get(one) ?? 0)
    const after = (one: ReliableSubscription) => repairStart(reached, has(one), target, began)
    const lacking = this.#c.local.all().filter((one) => after(one) < to)
    const done = () => {
      inbound.complete = true
      inbound.reached = target
      const more = reached.epoch === epoch && Math.max(0, ...(ahead?.values() ?? [])) > to
      if (!more) inbound.ahead = undefined
    }
    // The guarantee does not cover a publisher that lost its log, so this emits an event and fails no loop.
    const other = reached.log !== log
    if (other) this.#c.lost(publisher, undefined)
    if (lacking.length === 0) {
      done()
      return true
    }
    inbound.complete = false
    const known = reached.time
    void this.#work(publisher, async () => {
      // Only replicas still have entries of the previous log.
      if (other) await Promise.all(lacking.map((one) => this.#readReplicas(one, publisher, reached, has(one))))
      const ends = await Promise.all(
        lacking.map((one) => this.#c.repair(one, { publisher, epoch: log, after: after(one), to, known }))
      )
      if (ends.every((end) => end >= to)) {
        done()
        return
      }
      // The publisher left again during the repair.
      inbound.reached = { ...target, sequence: repairStart(reached, reached.sequence, target, began), time: known }
      inbound.ahead = new Map(this.#c.local.all().map((one) => [one, ends[lacking.indexOf(one)] ?? after(one)]))
    })
    return false
  }

  #readReplicas(
    one: ReliableSubscription,
    publisher: string,
    { epoch, time }: Reached,
    after: number
  ): Promise<number> {
    return this.#c.repair(one, { publisher, epoch: epochOfIncarnation(epoch), after, to: undefined, known: time })
  }

  async #work(publisher: string, work: () => Promise<void>): Promise<void> {
    this.#busy.add(publisher)
    await work()
    this.#busy.delete(publisher)
    this.#c.repaired(publisher)
    this.#scheduleRetry(publisher)
  }

  /** Asks peers for messages of a departed publisher that did not arrive here. */
  down(peer: string): void {
    if (this.#c.inbound(peer)?.reached === undefined) return
    for (const publisher of this.#gone.keys()) if (this.#c.inbound(publisher) === undefined) this.#forget(publisher)
    this.#gone.set(peer, { lived: this.#c.clock.now(), tries: 0, timer: undefined })
    this.#seek(peer)
  }

  /** A member that started at `began` (wall-clock ms) joined. It may have replicas of departed publishers. */
  up(peer: string, began: number): void {
    this.#forget(peer)
    for (const [publisher, gone] of this.#gone) {
      if (!mayHaveReceived(began, gone.lived)) continue
      gone.tries = 0
      this.#seek(publisher)
    }
  }

  #scheduleRetry(publisher: string): void {
    const gone = this.#gone.get(publisher)
    if (gone === undefined) return
    gone.timer?.cancel()
    if (gone.tries > MAX_BACKOFF_EXPONENT) return
    gone.timer = this.#c.clock.after(backoff(RETRY_MS, gone.tries++), () => this.#seek(publisher))
  }

  #seek(publisher: string): void {
    if (this.#busy.has(publisher)) return
    const inbound = this.#c.inbound(publisher)
    if (inbound?.reached === undefined) {
      this.#forget(publisher)
      return
    }
    const { reached, ahead } = inbound
    const all = this.#c.local.all()
    void this.#work(publisher, async () => {
      const has = (one: ReliableSubscription) => Math.max(reached.sequence, ahead?.get(one) ?? 0)
      const ends = await Promise.all(all.map((one) => this.#readReplicas(one, publisher, reached, has(one))))
      if (ends.some((end) => end > reached.sequence)) inbound.ahead = new Map(all.map((one, i) => [one, ends[i]!]))
    })
  }

  #forget(publisher: string): void {
    this.#gone.get(publisher)?.timer?.cancel()
    this.#gone.delete(publisher)
  }

  stop(): void {
    for (const { timer } of this.#gone.values()) timer?.cancel()
    this.#gone.clear()
  }
}

/**
 * Returns the sequence number after which a repair starts. Numbers above `began` from an earlier run never reached the
 * disk and have been reused.
 */
function repairStart(before: Reached, sequence: number, { epoch, log }: Reached, began: number): number {
  if (before.log !== log) return 0
  return before.epoch === epoch ? sequence : Math.min(sequence, began)
}
