/** Numbers the calls that a protocol sends to peers, matches their answers and times them out. */

import { MeshError } from '../../protocols/errors.ts'
import { afterTimeLeft } from '../base/deadline.ts'
import { microtask } from '../base/microtask.ts'
import type { Clock, Timer } from '../base/ports.ts'
import type { Transfer } from './progress.ts'
import type { Link } from './types.ts'

export interface PendingCall<Reply, State> extends PromiseWithResolvers<Reply> {
  readonly id: number
  readonly state: State
}

export interface CallBounds {
  /** In ms. Without it, the owner must settle the call. */
  readonly timeout?: number | undefined
  /** The link that carries the call and its answer, whose progress the timeout follows. Send the call in the same tick. */
  readonly link?: Pick<Link, 'progress'> | undefined
  /** Is asked when the timeout is due. Returns the ms by which it is extended, if at least 1. */
  extension?(): number
  /** Replaces the general timeout error. */
  late?(): MeshError
}

/**
 * A table of pending calls. A target is the peer or link that a call was sent to, and no other can answer it.
 *
 * Invariant: a call is in the table until its `resolve` or `reject` is called.
 */
export class PendingCalls<Target, Reply, State = undefined> {
  readonly #clock: Clock
  readonly #byTarget = new Map<Target, Map<number, PendingCall<Reply, State>>>()
  #lastId = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** `id` is given by an owner whose links outlive it. */
  add(target: Target, state: State, bounds: CallBounds, id = ++this.#lastId): PendingCall<Reply, State> {
    const { timeout, link, extension, late } = bounds
    const { promise, resolve, reject } = Promise.withResolvers<Reply>()
    const calls = this.#byTarget.get(target) ?? new Map()
    let timer: Timer | undefined
    const settling =
      <T>(settle: (value: T) => void) =>
      (value: T): void => {
        timer?.cancel()
        if (calls.delete(id) && calls.size === 0) this.#byTarget.delete(target)
        settle(value)
      }
    const call = { id, state, promise, resolve: settling(resolve), reject: settling(reject) }
    const since = this.#clock.monotonic()
    let transfer: Transfer | undefined
    // The owner needs the id before it can send the call.
    if (link !== undefined) microtask(() => void (transfer = link.progress.mark()))
    if (timeout !== undefined) {
      const timeLeft = (): number =>
        Math.max(transfer === undefined ? 0 : link!.progress.timeLeft(transfer, since, timeout), extension?.() ?? 0)
      timer = afterTimeLeft(this.#clock, timeout, timeLeft, () =>
        call.reject(late?.() ?? new MeshError('ERR_TIMEOUT', `The call timed out after ${timeout} ms.`))
      )
    }
    this.#byTarget.set(target, calls.set(id, call))
    return call
  }

  get(target: Target, id: number): PendingCall<Reply, State> | undefined {
    return this.#byTarget.get(target)?.get(id)
  }

  has(target: Target): boolean {
    return this.#byTarget.has(target)
  }

  /** Rejects the calls to one target. */
  fail(target: Target, error: () => Error): void {
    for (const call of this.#byTarget.get(target)?.values() ?? []) call.reject(error())
  }

  failAll(error: () => Error): void {
    for (const target of this.#byTarget.keys()) this.fail(target, error)
  }
}
