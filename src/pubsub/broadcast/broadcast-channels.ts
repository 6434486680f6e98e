/** Joins and leaves the broadcast channels that local subscriptions need. */

import { CHANNELS, channelName } from '../../../protocols/publish-subscribe/constants.ts'
import type { Timer } from '../../base/ports.ts'
import { CHANNELS_KEY } from '../interest/interest-view.ts'
import type { WayContext } from '../way.ts'

const ALL_CHANNELS = Array.from({ length: CHANNELS }, (_, channel) => channel)

interface Joined {
  since: number
  /** Whether the channel is announced to publishers. */
  settled: boolean
  /** When the last subscription released it, in monotonic ms. Undefined while in use. */
  idle: number | undefined
}

/**
 * Channels are joined once the mesh is large enough for publishers to broadcast. A channel is announced only after its
 * gossip mesh has had time to form; until then publishers use links, so no message is lost. Leaving reverses these
 * steps.
 */
export class BroadcastChannels {
  readonly #c: WayContext
  readonly #needed = new Map<number, number>()
  readonly #joined = new Map<number, Joined>()
  /** The number of at-most-once subscriptions that start with a wildcard. */
  #wildcards = 0
  #announced = ''
  #timer: Timer | undefined
  #stopped = false

  constructor(context: WayContext) {
    this.#c = context
  }

  /** For how long this node has been in the channel, in ms. */
  joinedFor(channel: number): number | undefined {
    const joined = this.#joined.get(channel)
    return joined && this.#c.clock.monotonic() - joined.since
  }

  need(channel: number): void {
    this.#needed.set(channel, (this.#needed.get(channel) ?? 0) + 1)
    this.review()
  }

  release(channel: number): void {
    const left = (this.#needed.get(channel) ?? 0) - 1
    if (left > 0) this.#needed.set(channel, left)
    else this.#needed.delete(channel)
    this.review()
  }

  countWildcard(change: 1 | -1): void {
    this.#wildcards += change
    this.review()
  }

  /**
   * Only a gap in a channel reveals what an unknown publisher sent during an outage. The channels that are joined for a
   * wildcard are not announced, so publishers that know this node keep using links.
   */
  get #needsAll(): boolean {
    return this.#wildcards > 0 && this.#c.view.partial && this.#c.limits.resumeTimeout > 0
  }

  /** Joins needed channels, announces settled ones and leaves idle ones. There are at most 64. */
  review(): void {
    if (this.#stopped) return
    const now = this.#c.clock.monotonic()
    if (this.#c.view.members > this.#c.limits.directFanout || this.#c.view.partial) {
      for (const channel of this.#needsAll ? ALL_CHANNELS : this.#needed.keys()) {
        if (this.#joined.has(channel)) continue
        this.#joined.set(channel, { since: now, settled: false, idle: undefined })
        this.#c.broadcast.join(channelName(channel))
      }
    }
    for (const [channel, joined] of this.#joined) this.#evaluate(channel, joined, now)
    this.#announce()
    if (this.#joined.size === 0 || this.#timer !== undefined) return
    const { clock, limits } = this.#c
    const isSteady = this.#joined.values().every(({ since }) => now - since >= limits.settle)
    this.#timer = clock.after((isSteady ? clock.align?.(limits.settle) : undefined) ?? limits.settle, () => {
      this.#timer = undefined
      this.review()
    })
  }

  #evaluate(channel: number, joined: Joined, now: number): void {
    const { settle } = this.#c.limits
    if (this.#needed.has(channel)) {
      joined.idle = undefined
      const aged = now - joined.since >= settle
      if (aged) joined.settled = this.#c.broadcast.subscribers(channelName(channel)).length > 0
      return
    }
    joined.idle ??= now
    joined.settled = false
    if (this.#needsAll || now - joined.idle < 2 * settle) return
    this.#joined.delete(channel)
    this.#c.broadcast.leave(channelName(channel))
  }

  #announce(): void {
    const settled = [...this.#joined].filter(([, joined]) => joined.settled).map(([channel]) => channel)
    settled.sort((a, b) => a - b)
    const text = settled.join()
    if (text === this.#announced) return
    this.#announced = text
    this.#c.membership.set(CHANNELS_KEY, settled)
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    for (const channel of this.#joined.keys()) this.#c.broadcast.leave(channelName(channel))
    this.#joined.clear()
  }
}
