/** Concurrency limits and wait queues for each message type of an agent. */

import type { OrderMark } from './order-mark.ts'
import { OutlierDetector } from './outlier-detector.ts'
import { Throttle, type ThrottleSettings } from './throttle.ts'
import type { WaitEstimator } from './wait-estimator.ts'
import { type Waiter, WaitQueue } from './wait-queue.ts'

/** Types tracked separately per agent name. Further types share one flow. */
const MAX_FLOWS = 64

/** The calls of one type to one agent name. Each type has its own handler queue, so types must not block each other. */
export class Flow {
  readonly index: number
  /** Callers that accept any instance. */
  readonly line = new WaitQueue()
  /** Its workers are the targets. */
  readonly outliers = new OutlierDetector<object>()
  /** The ticket of the latest waiter. */
  tickets = 0
  /** The near peer whose wait decided the latest choice, if a farther one could have taken the item. */
  preferred: string | undefined

  constructor(index: number) {
    this.index = index
  }

  /** With `at`, waits for a slot at that target only. */
  wait(at: TargetFlow | undefined, resume: () => void, late: boolean, sender: string): Waiter {
    const line = at === undefined ? this.line : at.line
    return line.wait(++this.tickets, resume, late, sender)
  }
}

/** Runs a callback after the current synchronous work, like `queueMicrotask`. */
export type Defer = (callback: () => void) => void

/** A flow's state at one target. */
export class TargetFlow {
  /** Its latest call was a request or a stream, and not a message. */
  hasRequests = false
  readonly throttle: Throttle
  order: OrderMark | undefined
  /** Only at a target that is preferred to a farther one. */
  estimator: WaitEstimator | undefined
  /** Until this monotonic time, the worker counts as having only stuck handlers in its slots. */
  hungUntil = 0
  /** Callers that need this target. */
  readonly line = new WaitQueue()
  /** A wake-up is already scheduled. */
  #calling = false
  /** This target's line and the flow's line choose the next sender alternately. */
  #isOwnTurn = false

  constructor(settings: ThrottleSettings) {
    this.throttle = new Throttle(settings)
  }

  /**
   * Schedules a wake-up for as many waiters as there are slots. They stay queued until then, so new callers cannot
   * overtake.
   */
  call(flow: Flow, now: number, defer: Defer): void {
    if (this.#calling || this.line.length + flow.line.length === 0) return
    this.#calling = true
    defer(() => {
      this.#calling = false
      this.#call(flow, now)
    })
  }

  #call({ line: any, tickets }: Flow, now: number): void {
    const own = this.line
    // Wake each waiter at most once, because one that finds no slot queues again.
    while (this.#hasSlot(own.expected(now) + any.expected(now))) {
      const sender = this.#isOwnTurn
        ? (own.nextSender(tickets) ?? any.nextSender(tickets))
        : (any.nextSender(tickets) ?? own.nextSender(tickets))
      if (sender === undefined) return
      this.#isOwnTurn = !this.#isOwnTurn
      if (own.firstOf(sender) < any.firstOf(sender)) own.wake(now, sender)
      else any.wake(now, sender)
    }
  }

  /** With no calls in flight, no completion would wake the waiters later. */
  #hasSlot(expected: number): boolean {
    const { allowed, inFlight } = this.throttle
    return inFlight === 0 || inFlight + expected < allowed
  }
}

/** The flows of one agent name, by type. */
export class Flows {
  /** Undefined until the first call, because a node calls few of the names in a large mesh. */
  #flows: Map<string, Flow> | undefined
  #rest: Flow | undefined
  /** Caches the last lookup. */
  #type: string | undefined
  #flow: Flow | undefined

  of(type: string): Flow {
    if (type === this.#type) return this.#flow!
    this.#type = type
    return (this.#flow = this.#find(type))
  }

  *all(): Iterable<Flow> {
    yield* this.#flows?.values() ?? []
    if (this.#rest !== undefined) yield this.#rest
  }

  #find(type: string): Flow {
    this.#flows ??= new Map()
    const known = this.#flows.get(type)
    if (known !== undefined) return known
    if (this.#flows.size === MAX_FLOWS) return (this.#rest ??= new Flow(MAX_FLOWS))
    const flow = new Flow(this.#flows.size)
    this.#flows.set(type, flow)
    return flow
  }
}
