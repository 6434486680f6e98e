import { sleep } from '../base/deadline.ts'
import type { Clock } from '../base/ports.ts'
import type { StreamLink } from './link.ts'

const IDLE_POLL_MS = 25

/** Caps the links per peer. At the cap it closes the longest-idle link, or waits until one becomes idle. */
export class LinkLimiter {
  readonly #clock: Clock
  readonly #maxLinks: number
  readonly #held = new Map<string, Set<StreamLink>>()

  constructor(clock: Clock, maxLinks: number) {
    this.#clock = clock
    this.#maxLinks = maxLinks
  }

  /** Resolves when the link has a slot or has been closed. */
  async take(link: StreamLink): Promise<void> {
    while (!link.closed) {
      const held = this.#held.get(link.peer)
      if (held === undefined || held.size < this.#maxLinks) {
        if (held === undefined) this.#held.set(link.peer, new Set([link]))
        else held.add(link)
        return
      }
      const idlest = [...held].filter(({ busy }) => !busy).sort((a, b) => a.lastActive - b.lastActive)[0]
      if (idlest !== undefined) await idlest.closeIfIdle()
      else await sleep(this.#clock, IDLE_POLL_MS)
    }
  }

  release(link: StreamLink): void {
    const held = this.#held.get(link.peer)
    held?.delete(link)
    if (held?.size === 0) this.#held.delete(link.peer)
  }
}
