/** Weighted fair queueing between owners, and between the tenants of each owner. */

import { DeadlineHeap, type Due } from '../collections/deadline-heap.ts'

/** One party of a fair queue. `at` is its virtual time: the service that it has had, divided by its weight. */
class Share implements Due {
  at = 0
  slot = -1
  weight = 1
}

/** The shares that have work now. Each operation takes logarithmic time. */
class Level<S extends Share> extends Share {
  readonly members = new Map<string, S>()
  readonly active = new DeadlineHeap<S>()
  #weights = 0
  /**
   * The virtual time of a share that has had exactly its due. It advances with every service, so a stream of new shares
   * cannot keep an old one waiting.
   */
  #now = 1

  /** A share gets no credit for the time in which it had no work. */
  join(share: S): void {
    // The increment keeps the shares that join together in their order.
    share.at = Math.max(share.at, (this.#now *= 1 + 2 * Number.EPSILON))
    this.#weights += share.weight
    this.active.add(share)
  }

  leave(share: S): void {
    this.active.remove(share)
    this.#weights = this.active.size === 0 ? 0 : this.#weights - share.weight
  }

  charge(share: S, cost: number): void {
    this.#now = Math.max(this.#now + cost / this.#weights, share.at)
    this.#move(share, share.at + cost / share.weight)
  }

  refund(share: S, cost: number): void {
    this.#move(share, Math.max(share.at - cost / share.weight, Math.min(share.at, this.#now)))
  }

  #move(share: S, at: number): void {
    const isActive = share.slot >= 0
    this.active.remove(share)
    share.at = at
    if (isActive) this.active.add(share)
  }
}

/** The work of one tenant of one owner. Either name may be empty. */
export class Lane extends Share {
  readonly owner: string
  readonly tenant: string

  constructor(owner: string, tenant: string) {
    super()
    this.owner = owner
    this.tenant = tenant
  }
}

/** Owners have equal shares, so an owner gains nothing by inventing tenants. */
export class FairQueue<L extends Lane> {
  size = 0
  readonly #root = new Level<Level<L>>()

  get(owner: string, tenant: string): L | undefined {
    return this.#root.members.get(owner)?.members.get(tenant)
  }

  /** The new lane is not active. */
  add(lane: L): L {
    const { members } = this.#root
    if (!members.has(lane.owner)) members.set(lane.owner, new Level())
    this.#levelOf(lane).members.set(lane.tenant, lane)
    this.size++
    return lane
  }

  delete(lane: L): void {
    const { members } = this.#levelOf(lane)
    this.deactivate(lane)
    members.delete(lane.tenant)
    if (members.size === 0) this.#root.members.delete(lane.owner)
    this.size--
  }

  *lanes(): Generator<L> {
    for (const level of this.#root.members.values()) yield* level.members.values()
  }

  /** The active lane that is furthest behind its share. */
  get first(): L | undefined {
    return this.#root.active.first?.active.first
  }

  activate(lane: L, weight: number): void {
    if (lane.slot >= 0) return
    const level = this.#levelOf(lane)
    lane.weight = weight
    level.join(lane)
    if (level.slot < 0) this.#root.join(level)
  }

  deactivate(lane: L): void {
    if (lane.slot < 0) return
    const level = this.#levelOf(lane)
    level.leave(lane)
    if (level.active.size === 0) this.#root.leave(level)
  }

  /** The lane must be active. */
  charge(lane: L, cost: number): void {
    const level = this.#levelOf(lane)
    level.charge(lane, cost)
    this.#root.charge(level, cost)
  }

  /** The service has not taken place. */
  refund(lane: L, cost: number): void {
    const level = this.#levelOf(lane)
    level.refund(lane, cost)
    this.#root.refund(level, cost)
  }

  #levelOf({ owner }: L): Level<L> {
    return this.#root.members.get(owner)!
  }
}
