import type { StreamLink } from './link.ts'
import { SlowReaderGuard, type SlowReaderLimits } from './slow-reader-guard.ts'

/** Inbound links by peer, with at most `streamsPerPeer` each. */
export class InboundLinks {
  readonly #maxPerPeer: number
  readonly #slowReaders: SlowReaderGuard
  readonly #links = new Map<string, Set<StreamLink>>()

  constructor(limits: SlowReaderLimits & { streamsPerPeer: number }) {
    this.#maxPerPeer = limits.streamsPerPeer
    this.#slowReaders = new SlowReaderGuard(limits)
  }

  /** Whether the peer may open another stream. */
  hasCapacity(peer: string): boolean {
    return (this.#links.get(peer)?.size ?? 0) < this.#maxPerPeer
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

  /** Aborts links whose peers do not read their replies. Call about once a second with the monotonic time. */
  sweep(now: number): void {
    for (const links of this.#links.values()) {
      for (const [link, error] of this.#slowReaders.of(links, now)) link.abort(error)
    }
  }
}
