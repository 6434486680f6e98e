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
  /** The time in the packet, or undefined if it was sent only over links. */
  broadcastAt: number | undefined
  /** Monotonic ms. */
  sentAt: number
  /** The links that have been given the packet. They deliver it unless they close. */
  links?: WeakSet<Link>
}

export class PacketHistory {
  readonly #limits: { packets: number; bytes: number }
  /** Oldest first. */
  readonly #packets = new Map<string, RetainedPacket>()
  #bytes = 0

  constructor(limits: { packets: number; bytes: number }) {
    this.#limits = limits
  }

  retain(retained: RetainedPacket): void {
    this.#packets.set(`${retained.channel}/${retained.number}`, retained)
    this.#bytes += retained.sealed.length
    for (const [key, oldest] of this.#packets) {
      if (this.#packets.size <= this.#limits.packets && this.#bytes <= this.#limits.bytes) break
      this.#packets.delete(key)
      this.#bytes -= oldest.sealed.length
    }
  }

  /** Oldest first. */
  all(): Iterable<RetainedPacket> {
    return this.#packets.values()
  }

  get(channel: number, number: number): RetainedPacket | undefined {
    return this.#packets.get(`${channel}/${number}`)
  }
}
