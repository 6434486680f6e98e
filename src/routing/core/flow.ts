import { OrderMark } from './order-mark.ts'
import { Throttle, type ThrottleSettings } from './throttle.ts'
import { type Waiter, WaitQueue } from './wait-queue.ts'

/** Types told apart at the members of one name; all others together are one more. A guess, above any agent's handlers. */
const MAX = 64

/** The calls of one type to the members of a name. Each type has a handler and a queue of its own, so none waits for another. */
export class Flow {
  /** Below `MAX`, or that. */
  readonly index: number
  /** Whoever takes any member. */
  readonly line = new WaitQueue()
  #tickets = 0

  constructor(index: number) {
    this.index = index
  }

  /** `at`: only for room there. */
  wait(at: TargetFlow | undefined, resume: () => void, late: boolean): Waiter {
    const line = at === undefined ? this.line : at.line
    return line.wait(++this.#tickets, resume, late)
  }
}

/** Does it when all that goes on now is done, and before anything else happens. */
export type Defer = (deed: () => void) => void

/** A flow at one of the targets. */
export class TargetFlow {
  readonly throttle: Throttle
  readonly order = new OrderMark()
  /** Whoever takes none but a member there. */
  readonly line = new WaitQueue()
  /** Those there is room for are about to be called. */
  #calling = false

  constructor(settings: ThrottleSettings) {
    this.throttle = new Throttle(settings)
  }

  /** Calls those there is room for. Until then they stay in line, so that nobody who chooses meanwhile overtakes them. */
  call({ line: any }: Flow, now: number, defer: Defer): void {
    if (this.#calling || this.line.length + any.length === 0) return
    this.#calling = true
    defer(() => {
      this.#calling = false
      this.#call(any, now)
    })
  }

  #call(any: WaitQueue, now: number): void {
    const own = this.line
    // Each once: whoever finds no room waits again.
    for (let left = own.length + any.length; left > 0 && this.#hasRoom(own.expected(now) + any.expected(now)); left--) {
      if (own.first < any.first) own.call(now)
      else any.call(now)
    }
  }

  /** With nothing under way nobody would be called later. */
  #hasRoom(expected: number): boolean {
    const { limit, inFlight } = this.throttle
    return inFlight === 0 || inFlight + expected < limit
  }
}

/** The flows to the members of one name. */
export class Flows {
  readonly #flows = new Map<string, Flow>()
  #rest: Flow | undefined
  /** The last one asked for: mostly it is the next. */
  #type: string | undefined
  #flow: Flow | undefined

  of(type: string): Flow {
    if (type === this.#type) return this.#flow!
    this.#type = type
    return (this.#flow = this.#find(type))
  }

  *all(): Iterable<Flow> {
    yield* this.#flows.values()
    if (this.#rest !== undefined) yield this.#rest
  }

  #find(type: string): Flow {
    const known = this.#flows.get(type)
    if (known !== undefined) return known
    if (this.#flows.size === MAX) return (this.#rest ??= new Flow(MAX))
    const flow = new Flow(this.#flows.size)
    this.#flows.set(type, flow)
    return flow
  }
}
