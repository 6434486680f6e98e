/** Decides from the delays in a handler's queue whose requests are shed. */

import { OVERLOAD, OverloadDetector } from '../../base/core/flow/overload.ts'
import type { ServedCall } from '../../messaging/calls/served-call.ts'
import type { Caller, CallerQueue } from '../mailbox/caller-queue.ts'

type Queue = Pick<CallerQueue<ServedCall>, 'length' | 'nodes' | 'callerOf' | 'nodeOf'>

/** Fewer callers than this never count as a crowd. */
const MIN_CROWD = 16

/**
 * Callers take turns, so a caller's delay comes from its own backlog, and each has its own overload detector. A *crowd*
 * has more waiting callers than the handler has slots, and overloads it even with one request each. The callers of a
 * crowded node are therefore also judged together, and so is a crowd of nodes. Low-priority requests always are.
 */
export class QueueDelays {
  readonly #queue: Queue
  readonly #crowd: number
  readonly #overall = new OverloadDetector(OVERLOAD)
  readonly #detectors = new WeakMap<Caller | Caller['node'], OverloadDetector>()

  constructor(queue: Queue, concurrency: number) {
    this.#queue = queue
    this.#crowd = Math.max(MIN_CROWD, concurrency)
  }

  /** Records a wait of `delay` ms that ended at the monotonic time `now`. */
  observe(caller: Caller, delay: number, now: number): void {
    this.#overall.observe(delay, now)
    this.#of(caller).observe(delay, now)
    this.#of(caller.node).observe(delay, now)
  }

  /** Whether an arriving request is shed. */
  sheds(call: ServedCall, now: number): boolean {
    const queue = this.#queue
    const caller = queue.callerOf(call)
    const node = caller?.node ?? queue.nodeOf(call)
    // The queue has drained, so earlier delay samples may be stale.
    if (queue.length === 0) {
      this.#overall.idle(now)
      if (caller !== undefined) for (const owner of [caller, caller.node]) this.#of(owner).idle(now)
      return false
    }
    const priority = call.message.routing?.priority
    if ((priority === 'low' || queue.nodes > this.#crowd) && this.#overall.sheds(priority)) return true
    if (node !== undefined && node.callers > this.#crowd && this.#of(node).sheds(priority)) return true
    return caller !== undefined && this.#of(caller).sheds(priority)
  }

  #of(owner: Caller | Caller['node']): OverloadDetector {
    let detector = this.#detectors.get(owner)
    if (detector === undefined) this.#detectors.set(owner, (detector = new OverloadDetector(OVERLOAD)))
    return detector
  }
}
