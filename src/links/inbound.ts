import type { StreamLink } from './link.ts'
import { SlowReaderGuard, type SlowReaderLimits } from './slow-reader-guard.ts'

/** Links that peers opened, by peer. Invariant: no peer has more of them than `streamsPerPeer`. */
export class InboundLinks {
  readonly #most: number
  readonly #unread: SlowReaderGuard
  readonly #links = new Map<string, Set<StreamLink>>()

  constructor(limits: SlowReaderLimits & { streamsPerPeer: number }) {
    this.#most = limits.streamsPerPeer
    this.#unread = new SlowReaderGuard(limits)
  }

  /** Whether the peer may open another. */
  hasRoom(peer: string): boolean {
    return (this.#links.get(peer)?.size ?? 0) < this.#most
  }

  add(link: StreamLink): void {
    const links = this.#links.get(link.peer)
    if (links === undefined) this.#links.set(link.peer, new Set([link]))
    else links.add(link)
  }

  delete(link: StreamLink): void {
    const links = this.#links.get(link.peer)
    links?.delete(link)
    if (links?.size === 0) this.#links.delete(link.peer)
  }

  from(peer: string): Iterable<StreamLink> {
    return this.#links.get(peer) ?? []
  }

  *[Symbol.iterator](): Iterator<StreamLink> {
    for (const links of this.#links.values()) yield* links
  }

  /** Ends those whose peers ask and do not read. `now`: monotonic ms; to be called every second or so. */
  sweep(now: number): void {
    for (const links of this.#links.values()) {
      for (const [link, error] of [...this.#unread.of(links, now)]) link.abort(error)
    }
  }
}
