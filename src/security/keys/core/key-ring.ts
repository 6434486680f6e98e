/** When a key is good and when it is the one used: wall-clock ms. */
export interface Validity {
  /** From here on others take it. */
  readonly from: number
  /** From here on it is what its owner signs with. */
  readonly use: number
  /** Its successor takes over. */
  readonly renewal: number
  /** From here on nobody takes it. */
  readonly until: number
}

export interface RotationOptions {
  /** ms for which a key is used. */
  readonly rotateAfter: number
  /** ms for which it is good beside its successor. */
  readonly overlap: number
}

/** ms that a new key is announced before it is used, where the overlap allows it. A guess: announcements take seconds. */
const LEAD = 60_000

/** How long before its use a key is made, so that everybody knows it by then. */
export function leadOf({ overlap }: RotationOptions): number {
  return Math.min(LEAD, Math.floor(overlap / 2))
}

/** The term of a key that is made now, for use from `use` on. */
export function validityFrom(now: number, use: number, { rotateAfter, overlap }: RotationOptions): Validity {
  const renewal = use + rotateAfter
  return { from: now, use, renewal, until: renewal + overlap }
}

/** The keys of one agent. Invariant: in the order of their use, the newest last. */
export class KeyRing<K extends Validity> {
  readonly #keys: K[] = []

  get empty(): boolean {
    return this.#keys.length === 0
  }

  get newest(): K | undefined {
    return this.#keys.at(-1)
  }

  [Symbol.iterator](): Iterator<K> {
    return this.#keys.values()
  }

  add(key: K): void {
    const at = this.#keys.findLastIndex(({ use }) => use <= key.use)
    this.#keys.splice(at + 1, 0, key)
  }

  remove(key: K): void {
    const at = this.#keys.indexOf(key)
    if (at >= 0) this.#keys.splice(at, 1)
  }

  /** The one to sign with. One that waits for its time is taken where the former is over, or was revoked. */
  current(now: number): K | undefined {
    let next: K | undefined
    for (let i = this.#keys.length - 1; i >= 0; i--) {
      const key = this.#keys[i]!
      if (now < key.from || now >= key.until) continue
      if (now >= key.use) return key
      next = key
    }
    return next
  }

  /** From when on the successor of the newest is to be used, once it is time to make it. */
  successorDue(now: number, options: RotationOptions): number | undefined {
    const { newest } = this
    if (newest === undefined || now < newest.renewal - leadOf(options)) return undefined
    return Math.max(now, newest.renewal)
  }
}
