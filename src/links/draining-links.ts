/** Preserves message order when a link is replaced, by making its successor wait until it has drained. */

import { MeshError } from '../../protocols/errors.ts'
import { atMost } from '../base/deadline.ts'
import type { Clock } from '../base/ports.ts'
import type { StreamLink } from './link.ts'

const PINGS_PER_TIMEOUT = 10

/**
 * A successor opens once the peer has received everything on the old link, or that link has failed. A short silence
 * is no failure, because a stalled link still delivers its messages. The host closes a dead connection.
 */
export class DrainingLinks {
  readonly #clock: Clock
  readonly #stallTimeout: number
  /** In order of replacement. Each promise resolves when the link no longer blocks successors. */
  readonly #links = new Map<StreamLink, Promise<void>>()

  /** A link that is silent for `stallTimeout` ms while it drains is reset. */
  constructor(clock: Clock, stallTimeout: number) {
    this.#clock = clock
    this.#stallTimeout = stallTimeout
  }

  /** The link takes no new messages, but stays open for outstanding replies. */
  add(link: StreamLink): void {
    link.retired = true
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
    const ended = (): boolean => true
    const arrived = link.echo(true).then(ended, ended)
    let ping: Promise<void> | undefined
    const answered = (): void => void (ping = undefined)
    await before
    const since = this.#clock.monotonic()
    while (!(await atMost(arrived, this.#clock, this.#stallTimeout / PINGS_PER_TIMEOUT))) {
      const silentSince = Math.max(since, link.heardAt, link.progress.movedAt, link.suspendedUntil)
      if (this.#clock.monotonic() - silentSince > this.#stallTimeout) {
        const message = `A replaced link to ${link.peer} was silent for ${this.#stallTimeout} ms.`
        link.abort(new MeshError('ERR_LINK_CLOSED', message))
      }
      // An urgent ping bypasses the queue, which distinguishes a slow receiver from a dead path.
      // It cannot pass a large frame, so only one is sent at a time.
      ping ??= link.echo().then(answered, answered)
    }
    void link.closeIfIdle()
  }
}

/** Whether two links share one message order. */
function sharesOrder(link: StreamLink, next: StreamLink): boolean {
  if (link.peer !== next.peer || link.protocol !== next.protocol || link.lane !== next.lane) return false
  return link.secondary === next.secondary && link.security?.securitySpec?.id === next.security?.securitySpec?.id
}
