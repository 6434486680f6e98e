/** Decides when a subscription may forget its cursor for a publisher that has left. */

/** About 10 MB of cursors. Beyond this, the publishers that left first are forgotten. */
const MAX_CURSORS = 16_384
/**
 * Cursor expiry. A publisher that returns after its retention period has only unread entries left, so it is safe to
 * read it from the start. Evicting a cursor early, or a log that is
 * kept longer (in-memory logs have no age limit), causes duplicates but never loss.
 */
export class CursorExpiry {
  /** When each publisher was last known to be alive, in wall-clock ms, oldest first. */
  readonly #since = new Map<string, number>()
  readonly #age: number

  /** `age` is the log retention in ms. It is doubled to allow for clock skew and coarse trimming. */
  constructor(age: number) {
    this.#age = 2 * age
  }

  /** Departures loaded from storage must be added in time order. */
  left(publisher: string, since: number): void {
    this.#since.delete(publisher)
    this.#since.set(publisher, since)
  }

  /** Returns undefined if the publisher is alive or forgotten. */
  since(publisher: string): number | undefined {
    return this.#since.get(publisher)
  }

  back(publisher: string): void {
    this.#since.delete(publisher)
  }

  /** Yields the publishers whose cursors have expired. */
  *expired(now: number): Generator<string> {
    let excess = this.#since.size - MAX_CURSORS
    for (const [publisher, since] of this.#since) {
      if (excess-- <= 0 && now - since <= this.#age) return
      yield publisher
    }
  }
}
