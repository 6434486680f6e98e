/** Decides whether a worker that was lost with an item has died, or was only cut off from the sender. */

import { ANY_INSTANCE, admits, type Member, type TargetGroup } from '../../routing/core/target-group.ts'
import { type Charges, STALL_LIMIT_MS } from './failure-policy.ts'

/** How long an item waits for its worker once the rest of the pool is back after an outage. */
const REJOIN_GRACE_MS = 10_000

/** Identifies one process of a worker, because an instance id is valid for one run. Undefined if that is unknown. */
export function processOf({ instance, target }: Member): string | undefined {
  return instance === ANY_INSTANCE ? undefined : `${target.locality.peer}/${instance}`
}

/**
 * Like `processOf`, for a loss that counts even if that process was lost before. A request may reach a restarted node
 * under its old instance id, and nothing tells the caller so.
 */
export function lossOf(member: Member, attempt: number): string | undefined {
  const process = processOf(member)
  return process && `${process} ${attempt}`
}

/** The time after which a process that is still listed must be alive. The failure detector needs about half of it. */
function detectionMs(failureTimeout: number): number {
  return 2 * failureTimeout
}

/**
 * Whether the worker had fallen silent before a call that it was sent `ms` ago. It has left the view sooner than the
 * failure detector could have noticed a crash that the call caused.
 */
export function wasAlreadyGone(member: Member, ms: number, failureTimeout: number): boolean {
  return ms < failureTimeout / 4 && !member.target.members.includes(member)
}

/** Takes back the crashes of the processes that are alive. */
export function acquitSurvivors(
  charges: Charges,
  group: TargetGroup | undefined,
  now: number,
  failureTimeout: number
): void {
  const isListed = (process: string): boolean =>
    group?.members().some((member) => processOf(member) === process) === true
  charges.acquit((process, lostAt) => now - lostAt > detectionMs(failureTimeout) && isListed(process.split(' ')[0]!))
}

/**
 * The last worker that may still be running an item. The item returns to it if it is alive, so that the run is adopted and
 * not repeated. If other workers of the pool rejoin after the loss, the outage was the sender's own. Times are
 * monotonic ms.
 */
export class WorkerLoss {
  /** The worker had reported that the handler was running. */
  readonly running: boolean
  /** The loss is known not to be a crash. */
  excused = false
  #member: Member
  readonly #at: number
  /** The pool at the time of the loss. */
  readonly #known: WeakSet<Member>
  #asked = false
  #graceUntil: number | undefined

  /** Pass the current `pool` if the link can resume, so that workers that rejoined before this loss do not excuse it. */
  constructor(member: Member, running: boolean, now: number, pool?: TargetGroup) {
    this.#member = pool?.member(member.target.locality.peer, member.instance) ?? member
    this.running = running
    this.#at = now
    this.#known = new WeakSet((pool ?? member.target.group).members())
  }

  get process(): string | undefined {
    return processOf(this.#member)
  }

  /**
   * Returns the worker if the item should go back to it, and otherwise whether it waits or moves on. If the loss is the
   * `deciding` crash, the item waits until that is certain. Other nodes can bring a worker back into the view while
   * it still `isReconnecting` here.
   */
  review(
    group: TargetGroup | undefined,
    now: number,
    deciding: boolean,
    failureTimeout: number,
    isReconnecting?: (peer: string) => boolean
  ): Member | 'wait' | 'move' {
    const current = group?.member(this.#member.target.locality.peer, this.#member.instance)
    if (current?.rejoined && current !== this.#member) {
      this.#member = current
      this.#asked = false
      this.excused = true
    }
    const listed = current === this.#member
    if (listed && this.process !== undefined && now - this.#at > detectionMs(failureTimeout)) this.excused = true
    const isAway = !listed || isReconnecting?.(this.#member.target.locality.peer) === true
    if (
      isAway &&
      group?.members().some((member) => member !== current && member.rejoined && !this.#known.has(member))
    ) {
      this.excused = true
      this.#graceUntil ??= now + REJOIN_GRACE_MS
      if (this.running && now < this.#graceUntil) return 'wait'
    }
    if (deciding && !this.excused) {
      return now - this.#at < (group === undefined ? STALL_LIMIT_MS : detectionMs(failureTimeout)) ? 'wait' : 'move'
    }
    return listed && !this.#asked && admits(this.#member.target, now, undefined) ? this.#member : 'move'
  }

  /** The item was sent to a worker. */
  sentTo(member: Member): void {
    this.#asked ||= member === this.#member
  }

  /** The item did not leave this node. A worker that has come back is asked again, because its link may be stale. */
  notSent(member: Member): void {
    if (this.excused && member === this.#member) this.#asked = false
  }
}
