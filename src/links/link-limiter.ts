import type { Clock } from '../base/ports.ts'
import type { StreamLink } from './link.ts'

/** ms after which whoever waits looks again whether a link has nothing to do. A guess. */
const LOOK = 25

/**
 * Bounds the links of one kind to a peer. Where there are as many as may be, the one that was quiet for longest makes room; where
 * none is, whoever comes waits, with what it was given to carry.
 */
export class LinkLimiter {
  readonly #clock: Clock
  readonly #most: number
  readonly #held = new Map<string, Set<StreamLink>>()

  constructor(clock: Clock, most: number) {
    this.#clock = clock
    this.#most = most
  }

  /** Resolves when the link may open, or was closed. */
  async take(link: StreamLink): Promise<void> {
    while (!link.closed) {
      const held = this.#held.get(link.peer)
      if (held === undefined || held.size < this.#most) {
        if (held === undefined) this.#held.set(link.peer, new Set([link]))
        else held.add(link)
        return
      }
      const quiet = [...held].filter(({ busy }) => !busy).sort((a, b) => a.lastActive - b.lastActive)[0]
      if (quiet !== undefined) void quiet.close().catch(() => {})
      else await new Promise<void>((resolve) => this.#clock.after(LOOK, resolve))
    }
  }

  leave(link: StreamLink): void {
    const held = this.#held.get(link.peer)
    held?.delete(link)
    if (held?.size === 0) this.#held.delete(link.peer)
  }
}
