/**
 * Picks the next tracked message to send, with per-key order, bounded concurrency and fairness between destinations.
 */

import { DeadlineHeap, type Due } from '../../base/core/deadline-heap.ts'
import type { Random } from '../../base/core/machine.ts'
import { RemovableQueue } from '../../base/core/removable-queue.ts'
import { retryDelay } from '../../base/core/retry.ts'
import { KeyOrder, type Ordered } from './key-order.ts'

export interface ScheduledSend extends Ordered {
  /** The agent's name. */
  readonly agent: string
  /** Its size in memory while in flight. */
  readonly bytes: number
  /** Messages for one destination wait together while it is unreachable. Only `park` changes this. */
  destination: string
  /** True from `next` until `park` or `ended`. */
  admitted: boolean
}

export interface SendSchedulerLimits {
  /** Limits on admitted messages, whose payloads are in memory. */
  messages: number
  bytes: number
}

/** Caps the backoff exponent of an unreachable destination. */
const MAX_MISSES = 30

/**
 * Serves destinations round-robin. Each may have as many messages in flight as there are free slots, so a slow one
 * takes at most half. This is the dynamic threshold of Choudhury and Hahne with alpha = 1 ("Dynamic Queue Length
 * Thresholds for Shared-Memory Packet Switches", IEEE/ACM Transactions on Networking, 1998).
 *
 * Invariants:
 * - Only the oldest unsettled message of a key is admitted.
 * - Admitted messages stay within the limits, except for the bytes of the last one.
 * - An unreachable destination is probed with one message at a time.
 */
export class SendScheduler<T extends ScheduledSend> {
  readonly #limits: SendSchedulerLimits
  readonly #random: Random
  readonly #order = new KeyOrder<T>()
  readonly #destinations = new Map<string, Destination<T>>()
  readonly #byAgent = new Map<string, Set<Destination<T>>>()
  readonly #parked = new DeadlineHeap<Destination<T>>()
  readonly #roundRobin = new RemovableQueue<Destination<T>>()
  #messages = 0
  #bytes = 0

  constructor(limits: SendSchedulerLimits, random: Random) {
    this.#limits = limits
    this.#random = random
  }

  get admitted(): number {
    return this.#messages
  }

  /** When `tick` is next due, in monotonic ms. Infinity if no destination is parked. */
  get wakeAt(): number {
    return this.#parked.next
  }

  /** The messages of each destination that has no receiver, without those that wait for their key. */
  *unreachable(): Iterable<[agent: string, messages: number]> {
    for (const { agent, misses, ready, admitted } of this.#destinations.values()) {
      if (misses > 0) yield [agent, ready.length + admitted]
    }
  }

  add(item: T): void {
    if (this.#order.enter(item)) this.#ready(item)
  }

  /** Admits and returns the next message, if any. */
  next(): T | undefined {
    for (let turns = this.#roundRobin.length; turns > 0; turns--) {
      const free = this.#limits.messages - this.#messages
      if (free <= 0 || this.#bytes >= this.#limits.bytes) return undefined
      const destination = this.#roundRobin.shift()!
      destination.inTurn = false
      if (!destination.sendable) continue
      if (destination.admitted < free) {
        const item = destination.ready.shift()!
        item.admitted = true
        destination.admitted++
        this.#messages++
        this.#bytes += item.bytes
        this.#queue(destination)
        return item
      }
      this.#queue(destination)
    }
    return undefined
  }

  /** A receiver was found, so the destination's other messages may follow. */
  found(item: T): void {
    const destination = this.#destinations.get(item.destination)
    if (destination === undefined) return
    destination.misses = 0
    this.#queue(destination)
  }

  /** No receiver was found. Moves the item to the destination `name`, which backs off until `wake` or `tick`. */
  park(item: T, name: string, now: number): void {
    const former = this.#leave(item)
    item.destination = name
    const destination = this.#destinationOf(item)
    // Messages that are parked together keep their order.
    if (!destination.parked) destination.back = 0
    destination.ready.unshift(item, destination.back++)
    this.#drop(former)
    if (destination.parked) return
    destination.parked = true
    destination.misses = Math.min(destination.misses + 1, MAX_MISSES)
    destination.at = now + retryDelay('exponential', destination.misses, this.#random)
    this.#parked.add(destination)
  }

  /** An instance of the agent has appeared. */
  wake(agent: string): void {
    for (const destination of this.#byAgent.get(agent) ?? []) this.#unpark(destination)
  }

  tick(now: number): void {
    for (let due = this.#parked.take(now); due !== undefined; due = this.#parked.take(now)) this.#unpark(due)
  }

  /** Removes a settled message in any state, and releases the next one with its key. */
  ended(item: T): void {
    if (item.admitted) {
      this.#drop(this.#leave(item))
    } else if (!this.#order.waits(item)) {
      const destination = this.#destinations.get(item.destination)
      destination?.ready.forget()
      if (destination !== undefined) this.#drop(destination)
    }
    const next = this.#order.ended(item)
    if (next !== undefined) this.#ready(next)
  }

  #ready(item: T): void {
    const destination = this.#destinationOf(item)
    destination.ready.push(item)
    this.#queue(destination)
  }

  #leave(item: T): Destination<T> {
    const destination = this.#destinations.get(item.destination)!
    item.admitted = false
    destination.admitted--
    this.#messages--
    this.#bytes -= item.bytes
    this.#queue(destination)
    return destination
  }

  #queue(destination: Destination<T>): void {
    if (destination.inTurn || !destination.sendable) return
    destination.inTurn = true
    this.#roundRobin.push(destination)
  }

  #unpark(destination: Destination<T>): void {
    this.#parked.remove(destination)
    destination.parked = false
    this.#queue(destination)
  }

  #destinationOf({ destination: name, agent }: T): Destination<T> {
    let destination = this.#destinations.get(name)
    if (destination === undefined) {
      this.#destinations.set(name, (destination = new Destination(agent, name)))
      const others = this.#byAgent.get(agent)
      if (others === undefined) this.#byAgent.set(agent, new Set([destination]))
      else others.add(destination)
    }
    return destination
  }

  /** Deletes the destination if it has no messages. */
  #drop(destination: Destination<T>): void {
    if (destination.admitted > 0 || destination.ready.length > 0) return
    this.#parked.remove(destination)
    this.#destinations.delete(destination.name)
    const others = this.#byAgent.get(destination.agent)
    others?.delete(destination)
    if (others?.size === 0) this.#byAgent.delete(destination.agent)
  }
}

class Destination<T extends ScheduledSend> implements Due {
  readonly agent: string
  readonly name: string
  /** Messages that are ready for admission. */
  readonly ready = new RemovableQueue<T>()
  readonly gone = false
  admitted = 0
  /** Consecutive failed lookups. While above 0, only one message is admitted. */
  misses = 0
  parked = false
  /** Messages put back since it was parked. */
  back = 0
  /** Whether it is in the round-robin queue. */
  inTurn = false
  at = 0
  slot = -1

  constructor(agent: string, name: string) {
    this.agent = agent
    this.name = name
  }

  get sendable(): boolean {
    return !this.parked && this.ready.length > 0 && (this.misses === 0 || this.admitted === 0)
  }
}
