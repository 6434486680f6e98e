/** Broadcasts over gossipsub in a full mesh and over Plumtree in a sparse overlay. */

import { idOf } from '../../protocols/plumtree/codec.ts'
import { GenerationalCache } from '../base/core/collections/generational-cache.ts'
import type { Broadcast, Clock, Verdict } from '../base/ports.ts'

/** Limits of the cache that deduplicates payloads across the two protocols. */
const DEDUP_MS = 30_000
const KEPT_IDS = 65_536

/** The protocols currently used for publishing. */
export interface BroadcastBackends {
  readonly gossipsub: boolean
  readonly plumtree: boolean
}

/** Both protocols are used while the overlay changes or nodes disagree about it. Each payload is delivered once. */
export class OverlayBroadcast implements Broadcast {
  onMessage: Broadcast['onMessage'] = () => 'unproven'
  /** When a broadcast was last sent or received over gossipsub, in monotonic ms. */
  gossipedAt = Number.NEGATIVE_INFINITY
  readonly #gossipsub: Broadcast
  readonly #plumtree: Broadcast
  readonly #clock: Clock
  readonly #joined = new Set<string>()
  /** Each payload's verdict, reused when it also arrives over the other protocol. */
  readonly #heard = new GenerationalCache<Verdict | Promise<Verdict>>(DEDUP_MS, KEPT_IDS)
  #backends: BroadcastBackends = { gossipsub: true, plumtree: true }
  /** Whether gossipsub topics are joined. They stay joined for a while after publishing on them stops. */
  #listening = true

  constructor(gossipsub: Broadcast, plumtree: Broadcast, clock: Clock) {
    this.#gossipsub = gossipsub
    this.#plumtree = plumtree
    this.#clock = clock
    for (const medium of [gossipsub, plumtree]) {
      medium.onMessage = (channel, bytes, hops) => this.#validateOnce(bytes, () => this.onMessage(channel, bytes, hops))
    }
  }

  /** `listening` must be true while any node may still publish on gossipsub. */
  use(media: BroadcastBackends, listening: boolean): void {
    this.#backends = media
    if (listening === this.#listening) return
    this.#listening = listening
    for (const channel of this.#joined) {
      if (listening) this.#gossipsub.join(channel)
      else this.#gossipsub.leave(channel)
    }
  }

  join(channel: string): void {
    this.#joined.add(channel)
    this.#plumtree.join(channel)
    if (this.#listening) this.#gossipsub.join(channel)
  }

  leave(channel: string): void {
    this.#joined.delete(channel)
    this.#plumtree.leave(channel)
    if (this.#listening) this.#gossipsub.leave(channel)
  }

  async publish(channel: string, bytes: Uint8Array): Promise<void> {
    // Mark our own payload as seen, because it can return over the other protocol.
    void this.#validateOnce(bytes, () => 'genuine')
    await Promise.all(this.#used.map((medium) => medium.publish(channel, bytes)))
  }

  subscribers(channel: string): string[] {
    return [...new Set(this.#used.flatMap((medium) => medium.subscribers(channel)))]
  }

  backlog(peer: string): number {
    return (this.#gossipsub.backlog?.(peer) ?? 0) + (this.#plumtree.backlog?.(peer) ?? 0)
  }

  expect(): void {
    for (const medium of this.#used) medium.expect?.()
  }

  get #used(): Broadcast[] {
    const { gossipsub, plumtree } = this.#backends
    return [...(gossipsub ? [this.#gossipsub] : []), ...(plumtree ? [this.#plumtree] : [])]
  }

  get #both(): boolean {
    return this.#listening && this.#backends.plumtree
  }

  /** Calls `validate` once per payload. */
  #validateOnce(bytes: Uint8Array, validate: () => Verdict | Promise<Verdict>): Verdict | Promise<Verdict> {
    if (this.#backends.gossipsub) this.gossipedAt = this.#clock.monotonic()
    if (!this.#both) return validate()
    const id = idOf(bytes)
    const known = this.#heard.get(id)
    if (known !== undefined) return known
    const verdict = validate()
    this.#heard.set(id, verdict, 1, this.#clock.monotonic())
    return verdict
  }
}
