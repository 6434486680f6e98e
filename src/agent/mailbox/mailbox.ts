/** The bounded message queue of one handler, with backpressure and overflow strategies. */

import { MeshError } from '../../../protocols/errors.ts'
import { BoundedQueue } from '../../base/core/flow/bounded-queue.ts'
import { OVERFLOW_RULES, type OverflowRules } from '../../base/core/flow/overflow.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import { PausedSenders } from '../../messaging/point-to-point/paused-senders.ts'
import type { MailboxOverflow, MailboxRedirect } from '../../messaging/types.ts'
import { reject } from '../work-item.ts'
import type { MailboxPlan } from './mailbox-options.ts'
import { MailboxSpill, type MailboxSpillHost } from './mailbox-spill.ts'

export interface MailboxHost extends MailboxSpillHost {
  /** The agent's queue passed its high watermark. */
  slow(queued: number): void
  /** The mailbox overflowed. With 'drop-oldest', `inbound` is the evicted message. */
  overflowed(strategy: MailboxOverflow, reason: string, inbound: Inbound): void
  /** Forwards the message. Returns false if no other instance can take it. */
  redirect(inbound: Inbound, to: MailboxRedirect): boolean
}

/**
 * FIFO mailbox. With 'reject', senders are paused at the high watermark, so it rarely overflows. The other strategies
 * pause senders only when they cannot dispose of a message, for example on a full disk.
 *
 * A message that still does not fit waits and keeps its sender's credit. If no credit limits its sender, it is
 * rejected.
 */
export class Mailbox {
  readonly #plan: MailboxPlan
  readonly #rules: OverflowRules
  readonly #host: MailboxHost
  readonly #queue: BoundedQueue<Inbound>
  /** Messages that arrived at a full queue. They keep their senders' credit, which bounds this list. */
  readonly #excess: Inbound[] = []
  readonly #paused = new PausedSenders()
  readonly #spill: MailboxSpill | undefined

  /** `type` is undefined for the catch-all handler. `refilled` is called when spilled messages become available. */
  constructor(plan: MailboxPlan, type: string | undefined, host: MailboxHost, refilled: () => void) {
    this.#plan = plan
    this.#host = host
    const { overflow, limits } = plan
    const { queue, divertTo } = (this.#rules = OVERFLOW_RULES[overflow])
    const why = queue === 'drop-oldest' ? 'was dropped for a newer one' : 'was dropped'
    this.#queue = new BoundedQueue(limits, queue, (dropped) => this.#drop(dropped, why))
    if (divertTo === 'disk') this.#spill = new MailboxSpill(type, this.#queue, limits, host, refilled)
  }

  /** Queued messages, including those on disk. */
  get length(): number {
    return this.#queue.length + this.#excess.length + (this.#spill?.length ?? 0)
  }

  get isEmpty(): boolean {
    return this.#queue.length + this.#excess.length === 0 && this.#spill?.active !== true
  }

  /** Whether the message would enter the queue without exceeding a limit. */
  fits({ bytes }: Inbound): boolean {
    return this.#admits && this.#queue.fits(bytes)
  }

  push(inbound: Inbound): void {
    inbound.detach()
    if (this.#admits && this.#queue.push(inbound, inbound.bytes)) inbound.release()
    else if (!this.#overflow(inbound)) this.#exceed(inbound)
    if (this.#pausesSenders) this.#pauseSender(inbound)
  }

  shift(): Inbound | undefined {
    const inbound = this.#queue.shift() ?? this.#spill?.shift() ?? this.#shiftExcess()
    this.#spill?.refill()
    if (!this.#pausesSenders) this.#paused.resume()
    return inbound
  }

  /** Removes and returns the messages in memory that match, oldest first. */
  extract(matches: (inbound: Inbound) => boolean): Inbound[] {
    const extracted = this.#queue.extract(matches)
    for (const inbound of this.#excess.splice(0)) (matches(inbound) ? extracted : this.#excess).push(inbound)
    this.#spill?.refill()
    if (!this.#pausesSenders) this.#paused.resume()
    return extracted
  }

  /** The excess arrived last, so it is taken only once the spill is empty. */
  #shiftExcess(): Inbound | undefined {
    if (this.#spill?.active) return undefined
    const inbound = this.#excess.shift()
    while (this.#excess.length > 0 && this.#queue.push(this.#excess[0]!, this.#excess[0]!.bytes)) {
      this.#excess.shift()!.release()
    }
    return inbound
  }

  /** Rejects all queued messages. Spilled at-most-once messages stay on disk for the next instance. */
  close(reason: MeshError): void {
    const waiting = [...(this.#spill?.close() ?? [])]
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) waiting.push(next)
    for (const inbound of [...waiting, ...this.#excess.splice(0)]) reject(this.#host, inbound, reason)
    this.#paused.resume()
  }

  /** A new message must not overtake spilled or excess ones. */
  get #admits(): boolean {
    return this.#excess.length === 0 && this.#spill?.active !== true
  }

  get #pausesSenders(): boolean {
    return this.#rules.backpressure ? this.#queue.pressed : this.#excess.length > 0
  }

  /** Applies the overflow strategy. Returns false if it could not take the message. */
  #overflow(inbound: Inbound): boolean {
    const { queue, divertTo } = this.#rules
    // A dropping queue has already disposed of the message.
    if (divertTo === undefined) return queue !== 'reject'
    // Only the leader may send a replicated job to another worker.
    const isDiverted =
      divertTo === 'disk'
        ? this.#excess.length === 0 && this.#spill!.push(inbound)
        : inbound.job === undefined && this.#host.redirect(inbound, this.#plan.diversion)
    if (isDiverted) this.#host.overflowed(this.#plan.overflow, 'queue-full', inbound)
    return isDiverted
  }

  /** Keeps the message if its sender's credit bounds it, and rejects it otherwise. */
  #exceed(inbound: Inbound): void {
    if (inbound.bounded) {
      this.#excess.push(inbound)
      return
    }
    this.#host.overflowed('reject', 'queue-full', inbound)
    this.#refuse(inbound, `The mailbox of agent "${inbound.target}" is full with ${this.length} messages.`)
  }

  #drop(inbound: Inbound, why: string): void {
    this.#host.overflowed(this.#plan.overflow, 'queue-full', inbound)
    this.#refuse(inbound, `The message ${why} because the mailbox of agent "${inbound.target}" is full.`)
  }

  #refuse(inbound: Inbound, why: string): void {
    reject(this.#host, inbound, new MeshError('ERR_QUEUE_FULL', why))
  }

  #pauseSender(inbound: Inbound): void {
    if (this.#paused.size === 0) this.#host.slow(this.length)
    inbound.pause(this.#paused)
  }
}
