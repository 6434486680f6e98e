/** Preserves message order when a link is replaced, by making its successor wait until it has drained. */

import { atMost } from '../base/deadline.ts'
import type { Clock } from '../base/ports.ts'
import type { StreamLink } from './link.ts'

/** A replaced link that is silent for this long stops blocking its successor. */
const SILENCE_TIMEOUT_MS = 2_000

/**
 * A successor opens once the peer has received everything on the old link. If the old link falls silent first, its
 * messages may be overtaken.
 */
export class DrainingLinks {
  readonly #clock: Clock
  /** In order of replacement. Each promise resolves when the link no longer blocks successors. */
  readonly #links = new Map<StreamLink, Promise<void>>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  has(link: StreamLink): boolean {
    return this.#links.has(link)
  }

  /** The link takes no new messages, but stays open for outstanding replies. */
  add(link: StreamLink): void {
    this.#links.set(link, this.#drained(link, this.before(link)))
  }

  delete(link: StreamLink): void {
    this.#links.delete(link)
  }

  /** Resolves when all earlier links in the same order have drained. Undefined if there are none. */
  before(next: StreamLink): Promise<unknown> | undefined {
    const former: Promise<void>[] = []
    for (const [link, emptied] of this.#links) {
      if (link === next) break
      if (sharesOrder(link, next)) former.push(emptied)
    }
    return former.length === 0 ? undefined : Promise.all(former)
  }

  [Symbol.iterator](): Iterator<StreamLink> {
    return this.#links.keys()
  }

  async #drained(link: StreamLink, before: Promise<unknown> | undefined): Promise<void> {
    let full = true
    const arrived = link.echo(true).then(
      () => void (full = false),
      () => void (full = false)
    )
    let ping: Promise<void> | undefined
    const answered = (): void => void (ping = undefined)
    await before
    for (
      let heardAt = -1;
      full && (link.heardAt !== heardAt || link.progress.movedAt > this.#clock.monotonic() - SILENCE_TIMEOUT_MS);
    ) {
      heardAt = link.heardAt
      // An urgent ping bypasses the queue, which distinguishes a slow receiver from a dead path.
      // It cannot pass a large frame, so only one is sent at a time.
      ping ??= link.echo().then(answered, answered)
      await atMost(arrived, this.#clock, SILENCE_TIMEOUT_MS)
    }
  }
}

/** Whether two links share one message order. */
function sharesOrder(link: StreamLink, next: StreamLink): boolean {
  if (link.peer !== next.peer || link.protocol !== next.protocol || link.lane !== next.lane) return false
  return link.secondary === next.secondary && link.security?.securitySpec?.id === next.security?.securitySpec?.id
}
