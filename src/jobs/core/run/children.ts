/** Matches the children of a replay with those of earlier attempts: by their data, and only then by their number. */

import type { KnownStep, StepStore } from '../../worker/step-store.ts'

export type ChildMatch =
  /** `stored` is the child with this data. */
  | { readonly kind: 'data'; readonly stored: KnownStep }
  /** Only the number matches. Another call may still come with the data of `stored`. */
  | { readonly kind: 'number'; readonly stored: KnownStep }
  /** The child is new. If it is `displaced`, another call has the key of its number. */
  | { readonly kind: 'new' | 'displaced' }
  /** The child with this data has gone to a call with other data. */
  | { readonly kind: 'swapped' }

export class ChildMatcher {
  readonly #journal: StepStore
  /** The keys that calls have taken, and whether the data matched. */
  readonly #taken = new Map<string, boolean>()

  constructor(journal: StepStore) {
    this.#journal = journal
  }

  /** `key` is that of the call's number. `isSibling` tells whether a stored child has the same caller. */
  match(key: string, name: string, digest: Uint8Array, isSibling: (stored: KnownStep) => boolean): ChildMatch {
    const own = this.#taken.has(key) ? undefined : this.#journal.childOf(key)
    if (own !== undefined && Buffer.compare(own.details.digest, digest) === 0) return { kind: 'data', stored: own }
    const twins = this.#journal.childrenWith(name, digest)
    const twin = twins.find((stored) => !this.#taken.has(stored.key) && isSibling(stored))
    if (twin !== undefined) return { kind: 'data', stored: twin }
    if (twins.some((stored) => this.#taken.get(stored.key) === false)) return { kind: 'swapped' }
    if (own !== undefined) return { kind: 'number', stored: own }
    return { kind: this.#taken.has(key) ? 'displaced' : 'new' }
  }

  isTaken(key: string): boolean {
    return this.#taken.has(key)
  }

  take(key: string, { kind }: ChildMatch): void {
    this.#taken.set(key, kind !== 'number')
  }
}
