import { afterStall } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { StreamLink } from '../../links/link.ts'

/** Covers two round trips on a busy path, and starts again once the stream is open and only its hello is missing. */
const OPEN_TIMEOUT_MS = 2_000

/** Waits a limited time for links to open. Once that time has passed for a link, later callers do not wait for it. */
export class OpeningLinks {
  readonly #clock: Clock
  readonly #waiting = new Map<StreamLink, { callbacks: ((open: boolean) => void)[]; timer: Timer }>()
  readonly #overdue = new WeakSet<StreamLink>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Calls back once, with whether the link is open. It does not wait if that could endanger the monotonic `deadline`. */
  wait(link: StreamLink, deadline: number, callback: (open: boolean) => void): void {
    const waiting = this.#waiting.get(link)
    const isUrgent = deadline - this.#clock.monotonic() < 2 * OPEN_TIMEOUT_MS
    if (link.greeted || link.closed || isUrgent || this.#overdue.has(link)) callback(link.greeted && !link.closed)
    else if (waiting !== undefined) waiting.callbacks.push(callback)
    else {
      const timer = afterStall(
        this.#clock,
        OPEN_TIMEOUT_MS,
        () => link.progress.stalledFrom,
        () => {
          this.#overdue.add(link)
          this.changed(link)
        }
      )
      this.#waiting.set(link, { callbacks: [callback], timer })
    }
  }

  /** Call when a link has opened or closed. */
  changed(link: StreamLink): void {
    const waiting = this.#waiting.get(link)
    if (waiting === undefined) return
    this.#waiting.delete(link)
    waiting.timer.cancel()
    for (const callback of waiting.callbacks) callback(link.greeted && !link.closed)
  }
}
