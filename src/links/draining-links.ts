import type { Clock } from '../base/ports.ts'
import type { StreamLink } from './link.ts'

/** ms of silence after which a link holds up no other any longer. A guess: ten round trips of a far relay. */
const PATIENCE = 2_000

/**
 * Links that others take the place of. Invariant: what is sent over the one that follows leaves once all that was sent
 * before has come to the peer, or nothing comes over the former link any more, whose messages may then be overtaken.
 */
export class DrainingLinks {
  readonly #clock: Clock
  /** In the order in which they had to leave; each with what resolves when nobody has to wait for it. */
  readonly #links = new Map<StreamLink, Promise<void>>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  has(link: StreamLink): boolean {
    return this.#links.has(link)
  }

  /** Nothing more is sent over it. It stays open as long as anything is expected there. */
  add(link: StreamLink): void {
    this.#links.set(link, this.#emptied(link, this.before(link)))
  }

  delete(link: StreamLink): void {
    this.#links.delete(link)
  }

  /** Until the link may open: undefined where it follows none. One that leaves itself follows those that had to before it. */
  before(next: StreamLink): Promise<unknown> | undefined {
    const former: Promise<void>[] = []
    for (const [link, emptied] of this.#links) {
      if (link === next) break
      if (isOfSame(link, next)) former.push(emptied)
    }
    return former.length === 0 ? undefined : Promise.all(former)
  }

  [Symbol.iterator](): Iterator<StreamLink> {
    return this.#links.keys()
  }

  async #emptied(link: StreamLink, before: Promise<unknown> | undefined): Promise<void> {
    let full = true
    const arrived = link.echo(true).then(
      () => void (full = false),
      () => void (full = false)
    )
    await before
    for (let heardAt = -1; full && link.heardAt !== heardAt; ) {
      heardAt = link.heardAt
      // This one overtakes what waits for a slow receiver, and so tells it from a way that is dead.
      link.echo().catch(() => {})
      const pause = Promise.withResolvers<void>()
      const timer = this.#clock.after(PATIENCE, pause.resolve)
      await Promise.race([arrived, pause.promise])
      timer.cancel()
    }
  }
}

/** Whether what is sent over both has one order. */
function isOfSame(link: StreamLink, next: StreamLink): boolean {
  if (link.peer !== next.peer || link.protocol !== next.protocol || link.lane !== next.lane) return false
  return link.security?.securitySpec?.id === next.security?.securitySpec?.id
}
