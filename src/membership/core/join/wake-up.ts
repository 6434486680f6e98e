/** Keeps a node that has slept or stalled from acting on the view that it had before. */

import type { MembershipView } from '../view/view.ts'

/**
 * The mesh may have changed in any way during a stall. The view is *outdated* until a peer that has joined has sent its
 * whole view again.
 *
 * For a grace period, the node also waits until every contact has answered and `CatchUp` has confirmed or dropped every
 * member. Otherwise a call to all instances would include the hosts that have gone.
 */
export class WakeUp {
  isOutdated = false
  readonly #view: MembershipView
  #hasView = false
  /** Monotonic ms. */
  #graceUntil = Number.NEGATIVE_INFINITY

  constructor(view: MembershipView) {
    this.#view = view
  }

  begin(grace: number): void {
    this.isOutdated = true
    this.#hasView = false
    this.#graceUntil = this.#view.now + grace
  }

  get isInGrace(): boolean {
    return this.isOutdated && this.#view.now < this.#graceUntil
  }

  get needsView(): boolean {
    return this.isOutdated && !this.#hasView
  }

  /** A peer that has joined has answered a digest in full since the stall. */
  onView(): void {
    this.#hasView = true
  }

  /** Call it after every input while the view is outdated. `needsPeer` is false if the node may carry on without an answer. */
  review(needsPeer: () => boolean): void {
    const isOver = this.isInGrace ? this.#hasView && this.#isSettled : this.#hasView || !needsPeer()
    if (!isOver) return
    this.isOutdated = false
    this.#view.sink.push({ kind: 'joined' })
  }

  get #isSettled(): boolean {
    const { unconfirmed, contacts } = this.#view
    return (
      unconfirmed.size === 0 &&
      contacts.values().every(({ received, freshness }) => received && freshness === 'current')
    )
  }
}
