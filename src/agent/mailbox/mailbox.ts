/** The bounded message queue of one handler, with backpressure and overflow strategies. */

import { MeshError } from '../../../protocols/errors.ts'
import { OVERFLOW_RULES, type OverflowRules } from '../../base/core/flow/overflow.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import { PausedSenders } from '../../messaging/point-to-point/paused-senders.ts'
import type { MailboxOverflow, MailboxRedirect } from '../../messaging/types.ts'
import { reject, type WorkItem } from '../work-item.ts'
import { CallerQueue, callerKeyOf } from './caller-queue.ts'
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
 * A mailbox whose senders take turns. With 'reject', heavy senders are paused at the high watermark, so it rarely
 * overflows. The other strategies pause senders only when they cannot dispose of a message, for example on a full disk.
 *
 * A message that still does not fit waits and keeps its sender's credit. If no credit limits its sender, it is
 * rejected.
 */
export class Mailbox {
  readonly #plan: MailboxPlan
  readonly #rules: OverflowRules
  readonly #host: MailboxHost
  readonly #queue: CallerQueue<Inbound>
  /** Messages that arrived at a full queue. They keep their senders' credit, which bounds them. Never empty. */
  #excess: CallerQueue<Inbound> | undefined
  /** By caller. A caller resumes when the pressure ends, or when its last message has left. */
  readonly #paused = new Map<string, PausedSenders>()
  readonly #spill: MailboxSpill | undefined

  /** `type` is undefined for the catch-all handler. `refilled` is called when spilled messages become available. */
  constructor(plan: MailboxPlan, type: string | undefined, host: MailboxHost, refilled: () => void) {
    this.#plan = plan
    this.#host = host
    const { overflow, limits } = plan
    const { divertTo } = (this.#rules = OVERFLOW_RULES[overflow])
    this.#queue = new CallerQueue(limits)
    if (divertTo === 'disk') this.#spill = new MailboxSpill(type, this.#queue, limits, host, refilled)
  }

  /** Queued messages, including those on disk. */
  get length(): number {
    return this.#queue.length + (this.#excess?.length ?? 0) + (this.#spill?.length ?? 0)
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0 && this.#excess === undefined && this.#spill?.active !== true
  }

  /** Whether the message would enter the queue without exceeding a limit. */
  fits(inbound: Inbound): boolean {
    return this.#admits(inbound) && this.#queue.fits(inbound, inbound.bytes)
  }

  hasCaller(item: WorkItem): boolean {
    return this.#queue.hasCaller(item) || this.#excess?.hasCaller(item) === true
  }

  push(inbound: Inbound): void {
    inbound.detach()
    if (this.#rules.queue === 'drop-oldest') {
      while (!this.#queue.hasRoom(inbound.bytes)) this.#drop(this.#queue.evict(), 'was dropped for a newer one')
    }
    if (this.#admits(inbound) && this.#queue.push(inbound, inbound.bytes)) inbound.release()
    else if (!this.#overflow(inbound)) this.#exceed(inbound)
    if (this.#pausesSenders && this.#isHeavy(inbound)) this.#pauseSender(inbound)
  }

  shift(): Inbound | undefined {
    if (this.#queue.length === 0) this.#admitExcess()
    const inbound = this.#queue.shift() ?? this.#spill?.shift()
    this.#refill()
    if (inbound !== undefined) this.#left(inbound)
    return inbound
  }

  /** Removes and returns the messages in memory that match, oldest first. */
  extract(matches: (inbound: Inbound) => boolean): Inbound[] {
    const extracted = this.#queue.extract(matches).concat(this.#excess?.extract(matches) ?? [])
    if (this.#excess?.length === 0) this.#excess = undefined
    this.#refill()
    for (const inbound of extracted) this.#left(inbound)
    return extracted
  }

  #refill(): void {
    this.#spill?.refill()
    this.#admitExcess()
    if (this.#paused.size > 0 && !this.#pausesSenders) this.#resumeAll()
  }

  /** The excess arrived last, so it is taken only once the spill is empty. */
  #admitExcess(): void {
    const queue = this.#queue
    while (this.#excess !== undefined && this.#spill?.active !== true) {
      const next = this.#excess.peek()!
      // Other senders may never leave enough room for a large message.
      if (!queue.fits(next, next.bytes) && (queue.hasCaller(next) || !queue.hasRoom(0))) return
      queue.add(this.#excess.shift()!, next.bytes)
      if (this.#excess.length === 0) this.#excess = undefined
      next.release()
    }
  }

  /** Rejects all queued messages. Spilled at-most-once messages stay on disk for the next instance. */
  close(reason: MeshError): void {
    const all = (): boolean => true
    const waiting = [this.#spill?.close() ?? [], this.#queue.extract(all), this.#excess?.extract(all) ?? []]
    this.#excess = undefined
    for (const inbound of waiting.flat()) reject(this.#host, inbound, reason)
    this.#resumeAll()
  }

  /** A new message must not overtake spilled ones, or its predecessors in the excess. */
  #admits(inbound: Inbound): boolean {
    return this.#excess?.precedes(inbound) !== true && this.#spill?.active !== true
  }

  get #pausesSenders(): boolean {
    return this.#rules.backpressure ? this.#queue.pressed : this.#excess !== undefined
  }

  /** An ordered message may be in the excess only because another sender's is, so the excess has shares too. */
  #isHeavy(inbound: Inbound): boolean {
    if (!this.#rules.backpressure) return this.#excess!.hasCaller(inbound)
    return this.#queue.isHeavy(inbound) || this.#excess?.isHeavy(inbound) === true
  }

  /** Applies the overflow strategy. Returns false if it could not take the message. */
  #overflow(inbound: Inbound): boolean {
    const { queue, divertTo } = this.#rules
    if (queue === 'drop-newest') this.#drop(inbound, 'was dropped')
    if (divertTo === undefined) return queue !== 'reject'
    // Only the leader may send a replicated job to another worker.
    const isDiverted =
      divertTo === 'disk'
        ? this.#excess === undefined && this.#spill!.push(inbound)
        : inbound.job === undefined && this.#host.redirect(inbound, this.#plan.diversion)
    if (isDiverted) this.#host.overflowed(this.#plan.overflow, 'queue-full', inbound)
    return isDiverted
  }

  /** Keeps the message if its sender's credit bounds it, and rejects it otherwise. */
  #exceed(inbound: Inbound): void {
    if (inbound.bounded) {
      this.#excess ??= new CallerQueue(this.#plan.limits)
      this.#excess.add(inbound, inbound.bytes)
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
    const caller = callerKeyOf(inbound)
    let paused = this.#paused.get(caller)
    if (paused === undefined) this.#paused.set(caller, (paused = new PausedSenders()))
    inbound.pause(paused)
  }

  #left(inbound: Inbound): void {
    if (this.#paused.size > 0 && !this.hasCaller(inbound)) this.#resume(callerKeyOf(inbound))
  }

  #resumeAll(): void {
    for (const caller of [...this.#paused.keys()]) this.#resume(caller)
  }

  #resume(caller: string): void {
    const paused = this.#paused.get(caller)
    this.#paused.delete(caller)
    paused?.resume()
  }
}
