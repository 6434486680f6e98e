import { SESSION_WINDOW as WINDOW } from '../core/state/session.ts'

/** Sliding window of command numbers for a client session. */
export class SessionNumbers {
  /** The index of the log entry that opened the session. */
  readonly session: number
  #next = 1
  #oldest = 1
  /** Ring buffer of the settled numbers from `#oldest` on. */
  readonly #settled: boolean[] = new Array(WINDOW).fill(false)

  constructor(session: number) {
    this.session = session
  }

  get oldest(): number {
    return this.#oldest
  }

  /** Allocates the next number, or returns undefined if the window is full. */
  take(): number | undefined {
    return this.#next - this.#oldest < WINDOW ? this.#next++ : undefined
  }

  /** Frees a number that was answered or abandoned. */
  settle(number: number): void {
    this.#settled[number % WINDOW] = true
    for (let at = this.#oldest % WINDOW; this.#settled[at]; at = this.#oldest % WINDOW) {
      this.#settled[at] = false
      this.#oldest++
    }
  }
}
