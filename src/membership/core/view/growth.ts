/** Detects that the mesh is growing fast. */

/** A surge is a net gain of this many members within the window. Single joins and rolling restarts stay below it. */
const SURGE_MEMBERS = 4
const WINDOW_MS = 2_000

/** All times are steady ms. */
export class Growth {
  /** When the latest members arrived, oldest first. */
  readonly #arrivals: number[] = []

  /**
   * `age` is how much earlier than this node the member started, in ms. A node that joins learns of all members at
   * once, but only those that started with it or later are growth.
   */
  arrived(age: number, now: number): void {
    if (age < WINDOW_MS && this.#arrivals.push(now) > SURGE_MEMBERS) this.#arrivals.shift()
  }

  departed(): void {
    this.#arrivals.pop()
  }

  isSurging(now: number): boolean {
    return this.#arrivals.length === SURGE_MEMBERS && now - this.#arrivals[0]! < WINDOW_MS
  }
}
