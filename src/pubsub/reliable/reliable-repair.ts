/** Fills gaps in at-least-once streams from publication logs. */

import type { NumberedBatch } from '../../../protocols/publish-subscribe/messages.ts'
import { backoff } from '../../base/core/retry.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Departure } from '../../membership/core/types.ts'
import type { SteadyClock } from '../common/steady-clock.ts'
import { mayHaveReceived } from '../core/may-have-received.ts'
import type { PeerListener } from '../interest/interest-view.ts'
import type { LogGap } from '../log/gap-repair.ts'
import { logIdOfIncarnation } from '../log/stream-replica.ts'
import type { LocalSubscriptions } from '../subscription/local-subscriptions.ts'
import type { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import type { LastBroadcast } from './broadcast-fallback.ts'
import type { Reached, ReliableInbound } from './reliable-inbound.ts'

export interface ReliableRepairComponents {
  clock: Clock
  steady: SteadyClock
  local: LocalSubscriptions<ReliableSubscription>
  inbound(publisher: string): ReliableInbound | undefined
  /** Whether the publisher may have heard of a subscription, created at that steady time, only after `ready`. */
  learnsLate(publisher: string, created: number): boolean
  isAbsent?(publisher: string): boolean
  lost(publisher: string, batches: number | undefined): void
  /** Fills a gap from logs. Resolves with the sequence number that the subscription reached. */
  repair(subscription: ReliableSubscription, gap: LogGap): Promise<number>
  /** Called when the stream may resume. */
  repaired(publisher: string): void
}

/** Exponential backoff for asking peers about a departed publisher. The retries span about three hours. */
const RETRY_MS = 5_000
const MAX_BACKOFF_EXPONENT = 10

/** Searches after which the messages that are known to be missing are reported: 15 s after the publisher has gone. */
const SEARCHES_BEFORE_GAP = 2

/** Only the announcements that a catch-up can overlap with matter, which are the latest. */
const MAX_SERVED = 16

interface Gone {
  /** When the publisher was last known to be alive, in wall-clock ms. */
  readonly aliveAt: number
  tries: number
  timer: Timer | undefined
}

/**
 * Reads from the publisher's log when its stream resumes, or from peers' replicas while it is gone. The stream is
 * paused during a repair.
 */
export class ReliableRepair implements PeerListener {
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

  /**
   * Handles the first frame that serves new subscriptions. Returns whether they have what was published between their
   * creation and that frame. If not, starts to fetch it. Broadcasts were delivered up to `broadcast`.
   */
  catchUp(publisher: string, inbound: ReliableInbound, numbered: NumberedBatch, broadcast?: LastBroadcast): boolean {
    const { epoch, log, before, interest } = numbered
    const { state } = inbound
    const reached = inbound.reached!
    const all = this.#c.local.all()
    // If the stream has a gap, its repair continues from `reached`.
    const to = reached.epoch !== epoch ? 0 : inbound.complete ? before : reached.sequence
    const except = all
      .filter((one) => one.interest > 0 && one.interest <= state.interest)
      .map((one) => ({
        pattern: one.pattern,
        above: state.served.find((from) => from.interest >= one.interest)?.above ?? 0
      }))
    const confirm = (): void => {
      state.interest = interest
      if (state.served.push({ interest, above: to }) > MAX_SERVED) state.served.shift()
    }
    const wasStreamed = (one: ReliableSubscription): boolean =>
      state.interest > 0 && except.length === 0 && one.hasReceivedFrom(publisher)
    const after = (one: ReliableSubscription): number =>
      state.fetched.get(one) ?? (wasStreamed(one) ? reached.sequence : 0)
    const isNew = (one: ReliableSubscription): boolean => one.interest > state.interest && one.interest <= interest
    const lacking = all.filter((one) => isNew(one) && after(one) < to && this.#c.learnsLate(publisher, one.created))
    if (lacking.length === 0) {
      confirm()
      return true
    }
    void this.#work(publisher, async () => {
      const fetches = lacking.map((one) => {
        const gap = { publisher, logId: log, after: after(one), to, except }
        if (gap.after > 0) return this.#fetch(one, inbound, gap)
        const hadBroadcasts = broadcast !== undefined && one.created <= broadcast.receivedAt
        return this.#fetch(one, inbound, { ...gap, since: hadBroadcasts ? broadcast.time : 'creation' })
      })
      if ((await Promise.all(fetches)).some((end) => end < to)) return
      confirm()
      reached.sequence = Math.max(reached.sequence, to)
    })
    return false
  }

  /** Reads a range of the publisher's log. Resolves with the position reached. */
  async #fetch(one: ReliableSubscription, { state }: ReliableInbound, gap: LogGap & { to: number }): Promise<number> {
    const end = await this.#c.repair(one, gap)
    if (end > gap.after) state.fetched.set(one, end)
    if (one.signal.aborted) return gap.to
    if (end < gap.to && one.hasReceivedFrom(gap.publisher)) state.owed.set(one, Number.POSITIVE_INFINITY)
    else if (state.owed.get(one) === Number.POSITIVE_INFINITY) state.owed.delete(one)
    return end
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
    const target = { epoch, log, sequence: to, time: this.#c.steady.now() }
    const has = (one: ReliableSubscription) => Math.max(reached.sequence, ahead?.get(one) ?? 0)
    const after = (one: ReliableSubscription) => repairStart(reached, has(one), target, began)
    const lacking = this.#c.local.all().filter((one) => after(one) < to)
    const done = () => {
      inbound.complete = true
      inbound.reached = target
      const more = reached.epoch === epoch && Math.max(0, ...(ahead?.values() ?? [])) > to
      if (!more) inbound.ahead = undefined
    }
    const other = reached.log !== log
    if (other) this.#c.lost(publisher, undefined)
    if (reached.epoch !== epoch) this.#restarted(publisher, inbound, other ? undefined : began)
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
        lacking.map((one) => this.#fetch(one, inbound, { publisher, logId: log, after: after(one), to, known }))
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

  /** Reports what the previous incarnation took with it. `began` is the end of its log, or undefined if that is gone. */
  #restarted(publisher: string, inbound: ReliableInbound, began: number | undefined): void {
    const { state, reached } = inbound
    state.served.length = 0
    for (const one of this.#c.local.all()) {
      const owed = state.owed.get(one) ?? 0
      const isLost = owed > Math.max(positionOf(one, inbound), began ?? 0)
      const wasOutOfContact = state.stoppedEpoch !== reached!.epoch && one.hasReceivedFrom(publisher)
      if (began === undefined && (isLost || wasOutOfContact)) one.gap(publisher, 'log-replaced')
      else if (isLost && Number.isFinite(owed)) one.gap(publisher, 'unlogged')
      state.owed.delete(one)
      state.fetched.delete(one)
    }
  }

  #readReplicas(
    one: ReliableSubscription,
    publisher: string,
    { epoch, time }: Reached,
    after: number,
    options?: Pick<LogGap, 'heldAbove' | 'peek'>
  ): Promise<number> {
    const gap = { publisher, logId: logIdOfIncarnation(epoch), after, to: undefined, known: time }
    return this.#c.repair(one, { ...gap, ...options })
  }

  /** Reads what peers hold for a subscription, and notes matching messages beyond a range that none of them holds. */
  async #search(one: ReliableSubscription, publisher: string, inbound: ReliableInbound): Promise<number> {
    const { state, reached } = inbound
    const after = positionOf(one, inbound)
    let skipped: number | undefined
    const end = await this.#readReplicas(one, publisher, reached!, after, { heldAbove: (to) => (skipped = to) })
    if (end > after) state.fetched.set(one, end)
    if (skipped === undefined || state.owed.has(one) || !this.#gone.has(publisher)) return end
    await this.#readReplicas(one, publisher, reached!, skipped, { peek: (sequence) => state.owed.set(one, sequence) })
    return end
  }

  /** Reports the messages of a departed publisher that are known to exist and that no peer has supplied. */
  #reportOwed(publisher: string, inbound: ReliableInbound): void {
    if (this.#c.isAbsent?.(publisher)) return
    const { owed } = inbound.state
    for (const one of this.#c.local.all()) {
      const sequence = owed.get(one) ?? 0
      if (sequence <= positionOf(one, inbound)) continue
      const { log } = inbound.reached!
      const isStillMissing = (): boolean =>
        this.#gone.has(publisher) || this.#c.inbound(publisher)?.reached?.log !== log
      // The entry stays, so that later searches do not report the same messages again.
      owed.set(one, 0)
      one.gap(publisher, 'publisher-gone', 0, isStillMissing)
    }
  }

  async #work(publisher: string, work: () => Promise<void>): Promise<void> {
    this.#busy.add(publisher)
    await work()
    this.#busy.delete(publisher)
    this.#c.repaired(publisher)
    this.#scheduleRetry(publisher)
  }

  /** Asks peers for messages of a departed publisher that did not arrive here. */
  down(peer: string, _mayReturn?: boolean, reason: Departure = 'dead', witnessed = false): void {
    const inbound = this.#c.inbound(peer)
    if (inbound?.reached === undefined || reason === 'evicted') return
    inbound.state.stoppedEpoch = witnessed ? inbound.epoch : undefined
    for (const publisher of this.#gone.keys()) if (this.#c.inbound(publisher) === undefined) this.#forget(publisher)
    this.#gone.set(peer, { aliveAt: this.#c.clock.now(), tries: 0, timer: undefined })
    this.#seek(peer)
  }

  /** A member that started at `began` (wall-clock ms) joined. It may have replicas of departed publishers. */
  up(peer: string, began: number): void {
    this.#forget(peer)
    for (const [publisher, gone] of this.#gone) {
      if (!mayHaveReceived(began, gone.aliveAt)) continue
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
    const { reached } = inbound
    const all = this.#c.local.all()
    void this.#work(publisher, async () => {
      const ends = await Promise.all(all.map((one) => this.#search(one, publisher, inbound)))
      if (ends.some((end) => end > reached.sequence)) inbound.ahead = new Map(all.map((one, i) => [one, ends[i]!]))
      if ((this.#gone.get(publisher)?.tries ?? 0) >= SEARCHES_BEFORE_GAP) this.#reportOwed(publisher, inbound)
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

/** The sequence number up to which a subscription has the publisher's messages. */
function positionOf(one: ReliableSubscription, { reached, ahead }: ReliableInbound): number {
  return Math.max(reached!.sequence, ahead?.get(one) ?? 0)
}

/**
 * Returns the sequence number after which a repair starts. Numbers above `began` from an earlier run never reached the
 * disk and have been reused.
 */
function repairStart(before: Reached, sequence: number, { epoch, log }: Reached, began: number): number {
  if (before.log !== log) return 0
  return before.epoch === epoch ? sequence : Math.min(sequence, began)
}
