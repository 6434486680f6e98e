/** Validity periods and the rotation schedule of one agent's keys. */

/** Times are Unix time in ms. */
export interface Validity {
  /** Peers accept the key from this time. */
  readonly from: number
  /** The owner starts signing with it. */
  readonly use: number
  /** The time at which the next key replaces this one. */
  readonly renewal: number
  /** The key expires. */
  readonly until: number
}

export interface RotationOptions {
  /** How long a key is used, in ms. */
  readonly rotateAfter: number
  /** How long it stays valid after its successor takes over, in ms. */
  readonly overlap: number
}

const MAX_LEAD_MS = 60_000

/** How long before its first use a key is created, so that its announcement can spread. */
export function leadOf({ overlap }: RotationOptions): number {
  return Math.min(MAX_LEAD_MS, Math.floor(overlap / 2))
}

/** The validity of a key created at `now` and first used at `use`. */
export function validityFrom(now: number, use: number, { rotateAfter, overlap }: RotationOptions): Validity {
  const renewal = use + rotateAfter
  return { from: now, use, renewal, until: renewal + overlap }
}

/** Keys are sorted by time of first use. */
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

  /** The signing key. A successor is used early if its predecessor has expired or was revoked. */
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

  /** If it is time to create a successor, returns when that should start being used. */
  successorDue(now: number, options: RotationOptions): number | undefined {
    const { newest } = this
    if (newest === undefined || now < newest.renewal - leadOf(options)) return undefined
    return Math.max(now, newest.renewal)
  }
}
