import { idOf } from '../../protocols/plumtree/codec.ts'
import { GenerationalCache } from '../base/core/generational-cache.ts'
import type { Broadcast, Clock, Verdict } from '../base/ports.ts'

/** For which a payload that came one way is known when it comes the other: ms, and how many. Guesses. */
const MEMORY = 30_000
const KEPT_IDS = 65_536

/** What carries broadcasts now. */
export interface BroadcastBackends {
  readonly gossipsub: boolean
  readonly plumtree: boolean
}

/**
 * Broadcast over gossipsub in a full mesh, over Plumtree where an overlay connects each node with a few. While overlays change,
 * and for as long as some nodes have another than the rest, it goes both ways; each payload is handed out once.
 */
export class OverlayBroadcast implements Broadcast {
  onMessage: Broadcast['onMessage'] = () => 'unproven'
  readonly #gossipsub: Broadcast
  readonly #plumtree: Broadcast
  readonly #clock: Clock
  readonly #joined = new Set<string>()
  /** What was made of each payload, for when it comes the other way too. */
  readonly #heard = new GenerationalCache<Verdict | Promise<Verdict>>(MEMORY, KEPT_IDS)
  #media: BroadcastBackends = { gossipsub: true, plumtree: true }
  /** Gossipsub is listened to: longer than it is spoken on. */
  #listening = true

  constructor(gossipsub: Broadcast, plumtree: Broadcast, clock: Clock) {
    this.#gossipsub = gossipsub
    this.#plumtree = plumtree
    this.#clock = clock
    for (const medium of [gossipsub, plumtree]) {
      medium.onMessage = (channel, bytes, hops) => this.#judge(bytes, () => this.onMessage(channel, bytes, hops))
    }
  }

  /** `listening`: whether anybody may still publish on gossipsub. */
  use(media: BroadcastBackends, listening: boolean): void {
    this.#media = media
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
    // One's own comes back over the other medium.
    this.#judge(bytes, () => 'genuine')
    await Promise.all(this.#used.map((medium) => medium.publish(channel, bytes)))
  }

  subscribers(channel: string): string[] {
    return [...new Set(this.#used.flatMap((medium) => medium.subscribers(channel)))]
  }

  expect(): void {
    for (const medium of this.#used) medium.expect?.()
  }

  get #used(): Broadcast[] {
    const { gossipsub, plumtree } = this.#media
    return [...(gossipsub ? [this.#gossipsub] : []), ...(plumtree ? [this.#plumtree] : [])]
  }

  get #both(): boolean {
    return this.#listening && this.#media.plumtree
  }

  /** Judges each payload once. */
  #judge(bytes: Uint8Array, judge: () => Verdict | Promise<Verdict>): Verdict | Promise<Verdict> {
    if (!this.#both) return judge()
    const id = idOf(bytes)
    const known = this.#heard.get(id)
    if (known !== undefined) return known
    const verdict = judge()
    this.#heard.set(id, verdict, 1, this.#clock.monotonic())
    return verdict
  }
}
