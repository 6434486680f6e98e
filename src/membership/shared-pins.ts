import type { Pinning } from './types.ts'

/** Keeps a peer pinned in the view for as long as any owner needs it. */
export class SharedPins {
  readonly #membership: Pick<Pinning, 'pin'>
  readonly #owners = new Map<string, Set<object>>()

  constructor(membership: Pick<Pinning, 'pin'>) {
    this.#membership = membership
  }

  set(owner: object, peer: string, isNeeded: boolean): void {
    const owners = this.#owners.get(peer) ?? new Set()
    if (isNeeded) this.#owners.set(peer, owners.add(owner))
    else if (owners.delete(owner) && owners.size === 0) this.#owners.delete(peer)
    this.#membership.pin(peer, owners.size > 0)
  }
}
