/** Makes nodes without a `controlPlane` setting read totally ordered publications, once a node publishes one. */

import type { Clock, Timer } from '../../base/ports.ts'
import type { Membership } from '../../membership/types.ts'
import type { Store } from '../../storage/types.ts'
import type { Sequences } from '../core/state/sequences.ts'
import { groupEntry, isPublication } from '../total-order/sequences.ts'
import { CONTROL_PLANE } from './names.ts'

export interface OrderedReadersComponents {
  readonly clock: Clock
  readonly membership: Membership
  /** Called when a peer asks this node to open the control plane. */
  requested(): void
  /** Called once after `request`, when `isReady` has become true. */
  ready(): void
}

export const PUBLISHING_KEY = 'control-plane/publishing'
/** A member that has failed unnoticed never answers. The publisher reports the members that miss a publication. */
const MAX_WAIT_MS = 2_000
const POLL_MS = 20

/**
 * A subscriber reads ordered publications from the log of each group that it has opened. Opening the control plane on
 * every node would make each subscription depend on it, so nodes open it only at a publisher's request. The members of the
 * control plane repeat that request from then on, because a subscriber may return after the publisher has gone.
 */
export class OrderedReaders {
  readonly #components: OrderedReadersComponents
  readonly #leave: () => void
  #timer: Timer | undefined
  #isAnnounced = false
  /** Whether every member reads the control plane's log, or has had the time to. */
  isReady = false

  constructor(components: OrderedReadersComponents) {
    this.#components = components
    this.#leave = components.membership.subscribe((event) => {
      if (event.kind === 'entry' && event.entry.key === PUBLISHING_KEY) components.requested()
    })
  }

  /** Whether a node of the mesh has published in total order through the control plane. */
  get isRequested(): boolean {
    const { membership } = this.#components
    return this.#isAnnounced || Iterator.from(membership.members()).some(({ entries }) => entries.has(PUBLISHING_KEY))
  }

  request(): void {
    if (this.#timer !== undefined || this.isReady) return
    this.#announce()
    this.#poll(this.#components.clock.monotonic() + MAX_WAIT_MS)
  }

  /**
   * Announces the request once the replica has applied a publication. A voter that restarts applies its log only after an
   * election, so it also stores the fact. A subscriber that joined before that would take the whole log for new.
   */
  async follow(sequences: Sequences, store: Store): Promise<void> {
    let isStored = (await store.get(PUBLISHING_KEY)) !== undefined
    if (isStored) this.#announce()
    sequences.onKey = (key) => {
      if (isStored || !isPublication(key)) return
      isStored = true
      store.writeLater([{ key: PUBLISHING_KEY, value: new Uint8Array() }])
      this.#announce()
    }
  }

  #announce(): void {
    if (this.#isAnnounced) return
    this.#isAnnounced = true
    this.#components.membership.set(PUBLISHING_KEY, true)
  }

  stop(): void {
    this.#leave()
    this.#timer?.cancel()
  }

  #poll(deadline: number): void {
    const { clock, membership, ready } = this.#components
    const entry = groupEntry(CONTROL_PLANE)
    this.isReady =
      clock.monotonic() >= deadline || Iterator.from(membership.members()).every(({ entries }) => entries.has(entry))
    if (this.isReady) ready()
    else this.#timer = clock.after(POLL_MS, () => this.#poll(deadline))
  }
}
