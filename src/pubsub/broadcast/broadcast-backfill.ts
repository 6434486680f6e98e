/** Answers the repairs of receivers that this node may not have known when it published. */

import { encodeSkip, openPacket, readBatch } from '../../../protocols/publish-subscribe/codec.ts'
import { FRAME, MAX_REPAIR } from '../../../protocols/publish-subscribe/constants.ts'
import type { Repair } from '../../../protocols/publish-subscribe/messages.ts'
import { CHANNELS_KEY } from '../interest/interest-view.ts'
import type { WayContext } from '../way.ts'
import type { PacketHistory, RetainedPacket } from './packet-history.ts'

export interface BroadcastBackfillPorts {
  isIntended(packet: RetainedPacket, peer: string): boolean
  send(peer: string, packet: RetainedPacket): void
}

/**
 * A receiver is owed every packet since it joined the channel. An outage can span far more packets than a repair can
 * name, so an answer extends beyond the range while the link has room. Nothing is kept per receiver.
 */
export class BroadcastBackfill {
  readonly #c: WayContext
  readonly #history: PacketHistory
  readonly #ports: BroadcastBackfillPorts

  constructor(context: WayContext, history: PacketHistory, ports: BroadcastBackfillPorts) {
    this.#c = context
    this.#history = history
    this.#ports = ports
  }

  answer(peer: string, repair: Repair): void {
    const { peerClocks, outbound } = this.#c
    const { channel, from, to, joined = 0, earliest = from } = repair
    const range = Array.from({ length: to - from + 1 }, (_, i) => this.#history.get(channel, from + i))
    // The time of the join costs a round trip, and does not matter for a known receiver's short gap.
    if (
      range.length < MAX_REPAIR &&
      earliest === from &&
      range.every((one) => one && this.#ports.isIntended(one, peer))
    ) {
      this.#send(peer, repair, Number.POSITIVE_INFINITY)
      return
    }
    peerClocks.locate(peer, joined, {
      sequenceAt: (time) => this.#firstSince(peer, repair, time),
      located: (time) => {
        if (time !== undefined && outbound.ready([peer])) this.#send(peer, repair, time)
      }
    })
  }

  /** The first number of the retained packets up to `to` that the peer may lack. `joinedAt` is in monotonic ms. */
  #firstSince(peer: string, { channel, from, to, earliest = from }: Repair, joinedAt: number): number {
    let first = to + 1
    for (let number = to; number >= earliest; number--) {
      const packet = this.#history.get(channel, number)
      if (packet === undefined || packet.sentAt < joinedAt) break
      if (this.#isOwed(packet, peer, joinedAt)) first = number
    }
    return first
  }

  #send(peer: string, repair: Repair, joinedAt: number): void {
    const { outbound } = this.#c
    const { channel, from, to, earliest = from } = repair
    // A new stream ignores the loss in a skip, because it cannot tell whether those packets predate it.
    if (earliest <= 1 && this.#history.hasEvictedSince(channel, joinedAt)) outbound.onDropped(peer, 'stalled')
    const first = this.#firstSince(peer, repair, joinedAt)
    // The receiver asks again from where this ends.
    if (first < from) {
      this.#stream(peer, channel, first, joinedAt)
      return
    }
    let lost = 0
    for (let number = from; number <= to; number++) {
      const packet = this.#history.get(channel, number)
      if (packet === undefined) lost++
      else if (this.#isOwed(packet, peer, joinedAt)) this.#ports.send(peer, packet)
    }
    outbound.send([peer], FRAME.skip, encodeSkip({ ...repair, lost }))
    if (earliest === from && to - from + 1 === MAX_REPAIR) this.#stream(peer, channel, to + 1, joinedAt)
  }

  /** Sends only consecutive packets, which the receiver need not buffer. */
  #stream(peer: string, channel: number, first: number, joinedAt: number): void {
    for (let number = first; this.#c.outbound.hasRoom(peer); number++) {
      const packet = this.#history.get(channel, number)
      if (packet === undefined || !this.#isOwed(packet, peer, joinedAt)) return
      this.#ports.send(peer, packet)
    }
  }

  #isOwed(packet: RetainedPacket, peer: string, joinedAt: number): boolean {
    if (this.#ports.isIntended(packet, peer)) return true
    return packet.sentAt >= joinedAt && (packet.isPublic || this.#mayWant(packet, peer))
  }

  /** A packet that is too large to broadcast is not public, so the access rules and known subscriptions decide. */
  #mayWant({ sealed }: RetainedPacket, peer: string): boolean {
    const { admission, membership, view } = this.#c
    const topics: string[] = []
    readBatch(openPacket(sealed).batch, (topic) => void topics.push(topic))
    if (!topics.every((topic) => admission.mayRead(peer, topic))) return false
    if (!membership.member(peer)?.entries.has(CHANNELS_KEY)) return true
    return topics.some((topic) => view.table.match(topic).some((interest) => interest.peer === peer))
  }
}
