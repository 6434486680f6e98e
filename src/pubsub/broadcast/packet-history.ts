/** Bounded history of this node's broadcast packets, used to answer repair requests. */

import type { Link } from '../../links/types.ts'
import type { Route } from '../core/route.ts'

export interface RetainedPacket {
  channel: number
  number: number
  sealed: Uint8Array
  /** The packet's position across all channels. */
  order: number
  /** The routes at the time of publishing, which identify the intended receivers. */
  intended: ReadonlySet<Route>
  /** The causal sequence numbers of its messages, in ascending order. */
  causalNumbers: readonly number[]
  /** False if it was meant only for links, and not for everyone on the channel. */
  isPublic: boolean
  /** Monotonic ms. */
  sentAt: number
  /** The links that have been given the packet. They deliver it unless they close. */
  links?: WeakSet<Link>
}

export class PacketHistory {
  readonly #limits: { packets: number; bytes: number }
  /** Oldest first. */
  readonly #packets = new Map<string, RetainedPacket>()
  /** By `order`, which is contiguous. `offset` is the size of all earlier packets. */
  readonly #ordered = new Map<number, { packet: RetainedPacket; offset: number }>()
  /** When each channel's last evicted packet was sent. */
  readonly #evicted = new Map<number, number>()
  #totalBytes = 0
  #first = 1
  /** The `order` of the newest packet. */
  last = 0

  constructor(limits: { packets: number; bytes: number }) {
    this.#limits = limits
  }

  retain(retained: RetainedPacket): void {
    this.#packets.set(`${retained.channel}/${retained.number}`, retained)
    this.last = retained.order
    this.#ordered.set(this.last, { packet: retained, offset: this.#totalBytes })
    this.#totalBytes += retained.sealed.length
    while (this.#shareFrom(this.#first) > 1) {
      const { channel, number, sentAt } = this.at(this.#first)!
      this.#evicted.set(channel, sentAt)
      this.#packets.delete(`${channel}/${number}`)
      this.#ordered.delete(this.#first++)
    }
  }

  /** The share of the limits that the packets from `order` on take. */
  #shareFrom(order: number): number {
    const bytes = this.#totalBytes - (this.#ordered.get(order)?.offset ?? this.#totalBytes)
    return Math.max((this.last + 1 - order) / this.#limits.packets, bytes / this.#limits.bytes)
  }

  /** Whether the packets that are still being signed could evict this one. */
  isExpiring(order: number): boolean {
    return this.#shareFrom(order) > 0.75
  }

  at(order: number): RetainedPacket | undefined {
    return this.#ordered.get(order)?.packet
  }

  /** The `order` of the first retained or future packet from that monotonic time on. */
  firstSince(time: number): number {
    let order = this.last + 1
    while (order > this.#first && this.at(order - 1)!.sentAt >= time) order--
    return order
  }

  /** Whether a packet of the channel from that monotonic time on has been evicted. */
  hasEvictedSince(channel: number, time: number): boolean {
    return (this.#evicted.get(channel) ?? Number.NEGATIVE_INFINITY) >= time
  }

  /** Oldest first. */
  all(): Iterable<RetainedPacket> {
    return this.#packets.values()
  }

  get(channel: number, number: number): RetainedPacket | undefined {
    return this.#packets.get(`${channel}/${number}`)
  }
}
