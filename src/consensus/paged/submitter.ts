/** Sends new jobs or publications to the leader of a paged group, in batches. */

import { MeshError } from '../../../protocols/errors.ts'
import type { AnyCall } from '../../../protocols/paged-groups/messages.ts'
import { RemovableQueue } from '../../base/core/collections/removable-queue.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import { CallProgress } from './call-progress.ts'
import { DEFAULT_TIMEOUT_MS, type LeaderClient } from './leader-client.ts'

const STALL_CHECK_MS = 250

export interface Submitted {
  /** When the default timeout starts, in monotonic ms. Infinity if the caller has set one. */
  readonly since: number
  /** Whether it waits for a call. */
  isQueued: boolean
  /** Whether it is stored or has failed. */
  gone: boolean
  reject(error: unknown): void
}

/** A batching queue. Related items leave in order, and a call is repeated until all of its items are settled. */
export abstract class Submitter<Call extends AnyCall, Item extends Submitted> {
  /** The items that are not settled yet. */
  pending = 0
  protected readonly clock: Clock
  protected readonly leader: LeaderClient<Call>
  /** When the leader last answered, in monotonic ms. */
  protected answeredAt = Number.NEGATIVE_INFINITY
  readonly #maxCalls: number
  readonly #queue = new RemovableQueue<Item>()
  readonly #calls = new Map<readonly Item[], CallProgress>()
  #scheduled = false
  #timer: Timer | undefined
  #stopped = false

  constructor(clock: Clock, leader: LeaderClient<Call>, maxCalls: number) {
    this.clock = clock
    this.leader = leader
    this.#maxCalls = maxCalls
  }

  /** Takes the items of the next call with `takeWhile`. */
  protected abstract nextCall(): Item[]
  /** Makes the call with `repeat`. */
  protected abstract send(items: readonly Item[]): Promise<void>
  /** Returns a settled item's share of the limits. */
  protected abstract release(item: Item): void
  /** The item's id, and a sentence that says whether it may have been stored. */
  protected abstract describe(item: Item): { id: string; outcome: string }

  /** Chooses the queued items that may pass slow calls. `unsettled` is in order, and starts with the items in calls. */
  protected overtakers(_unsettled: readonly Item[]): Item[] {
    return []
  }

  protected checkRunning(): void {
    if (this.#stopped) throw stoppedError()
  }

  protected enqueue(item: Item): void {
    this.#queue.push(item)
    this.pending++
    this.#schedule()
    this.#timer ??= this.clock.after(STALL_CHECK_MS, () => this.#checkStall())
  }

  /** Puts unsettled items of a call back at the front of the queue. */
  protected requeue(items: readonly Item[]): void {
    for (const item of items.toReversed()) {
      item.isQueued = true
      this.#queue.unshift(item)
    }
  }

  /** Puts items that a subclass has set aside before the queued ones, and sends them. */
  protected resume(items: Iterable<Item>): void {
    for (const item of [...items, ...this.takeWhile(() => true)]) {
      item.isQueued = true
      this.#queue.push(item)
    }
    this.#schedule()
  }

  protected takeWhile(fits: (item: Item, taken: readonly Item[]) => boolean): Item[] {
    const taken: Item[] = []
    for (let item = this.#queue.peek(); item !== undefined && fits(item, taken); item = this.#queue.peek()) {
      this.#queue.shift()
      item.isQueued = false
      taken.push(item)
    }
    return taken
  }

  #schedule(): void {
    if (this.#scheduled || this.#calls.size >= this.#maxCalls || this.#queue.length === 0) return
    this.#scheduled = true
    this.clock.endOfIteration(() => void this.#sendQueued())
  }

  async #sendQueued(): Promise<void> {
    const { leader } = this
    // Nothing is taken while there is no group, so that an item that fails meanwhile is known not to be stored.
    for (let failures = 1; this.pending > 0 && !leader.hasTarget; failures++) await leader.pause(failures)
    this.#scheduled = false
    while (this.#calls.size < this.#maxCalls) {
      const items = this.nextCall()
      if (items.length === 0) return
      this.#start(items)
    }
  }

  #start(items: readonly Item[]): void {
    this.#calls.set(items, new CallProgress())
    void this.send(items).then(() => {
      this.#calls.delete(items)
      this.#schedule()
    })
  }

  /** While slow transfers take all calls, one more carries small items. */
  #overtake(): void {
    const items = new Set(this.overtakers(this.#unsettled()))
    if (items.size === 0) return
    this.requeue(this.takeWhile(() => true).filter((item) => !items.has(item)))
    this.#start([...items])
  }

  /** Calls `attempt` with the items that are neither settled nor queued again, until there are none. Never rejects. */
  protected async repeat(
    items: readonly Item[],
    attempt: (open: readonly Item[], progress: CallProgress) => Promise<void>
  ): Promise<void> {
    const progress = this.#calls.get(items)!
    for (let failures = 1, open = items; open.length > 0; failures++, open = open.filter(isInCall)) {
      try {
        await attempt(open, progress)
      } catch (error) {
        if (this.leader.isTransient(error)) await this.leader.pause(failures)
        else for (const item of open) this.fail(item, error)
      }
    }
  }

  /** Returns false if the item was settled before. */
  protected settle(item: Item): boolean {
    if (item.gone) return false
    item.gone = true
    this.pending--
    if (item.isQueued) this.#queue.forget()
    this.release(item)
    return true
  }

  protected fail(item: Item, error: unknown): void {
    if (this.settle(item)) item.reject(error)
  }

  /** Adds to the error whether the item may have been stored. */
  protected errorOf(item: Item, { code, message, details, cause } = this.#whyLate(item)): MeshError {
    const { id, outcome } = this.describe(item)
    return new MeshError(code as 'ERR_NO_QUORUM', `${message} ${outcome}`, { details: { ...details, id }, cause })
  }

  /** A queued item waits for the oldest call. */
  #whyLate(item: Item): MeshError {
    const [, progress] = this.#calls.entries().find(([items]) => item.isQueued || items.includes(item)) ?? []
    return progress?.timeoutError(item.isQueued) ?? this.leader.unavailable()
  }

  /** Stops waiting for the leader to store the item. */
  abandon(item: Item, cause?: MeshError): void {
    this.fail(item, this.errorOf(item, cause))
  }

  #unsettled(): Item[] {
    return [...this.#calls.keys().flatMap((items) => items.filter(isInCall)), ...this.#queue]
  }

  /** The default timeout runs only while no call advances or is answered, so a long queue does not fail. */
  #checkStall(): void {
    const limit = this.clock.monotonic() - DEFAULT_TIMEOUT_MS
    const movedAt = Math.max(...this.#calls.values().map((progress) => progress.movedAt))
    if (movedAt > limit && this.#calls.size === this.#maxCalls) this.#overtake()
    const isStalled = Math.max(this.answeredAt, movedAt, this.leader.formingAt) <= limit
    const overdue = isStalled ? this.#unsettled().filter(({ since }) => since <= limit) : []
    const cause = overdue.length > 0 ? this.leader.unavailable() : undefined
    for (const item of overdue) this.abandon(item, cause)
    this.#timer = this.pending === 0 ? undefined : this.clock.after(STALL_CHECK_MS, () => this.#checkStall())
  }

  stop(reason: MeshError): void {
    this.#stopped = true
    this.#timer?.cancel()
    for (const item of this.#unsettled()) this.abandon(item, reason)
  }
}

function isInCall({ gone, isQueued }: Submitted): boolean {
  return !gone && !isQueued
}
