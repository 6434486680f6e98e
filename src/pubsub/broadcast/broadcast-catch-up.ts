/** Gives the subscribers that were absent the packets that the broadcast could not bring them. */

import {
  BatchWriter,
  openPacket,
  packetToSign,
  readBatch,
  sealPacket
} from '../../../protocols/publish-subscribe/codec.ts'
import type { WayContext } from '../way.ts'
import type { PacketHistory, RetainedPacket } from './packet-history.ts'

export interface BroadcastCatchUpPorts {
  /** Whether the packet was meant to reach the peer by broadcast. */
  isGossiped(packet: RetainedPacket, peer: string): boolean
  send(peer: string, packet: RetainedPacket): void
}

interface Cursor {
  /** The `order` of the next packet to consider. */
  next: number
  /** The `order` of each channel's first packet for the peer. It needs all later broadcasts, to see that it has no gap. */
  readonly channels: Map<number, number>
  /** The `order` up to which `channels` is complete. */
  scanned: number
}

/** A packet that was sent this long before the peer was last heard has arrived or has been repaired. */
const SETTLED_MS = 2_000

/** Keeps a cursor into the shared history for each such peer, and sends packets as fast as its link takes them. */
export class BroadcastCatchUp {
  readonly #c: WayContext
  readonly #history: PacketHistory
  readonly #ports: BroadcastCatchUpPorts
  readonly #cursors = new Map<string, Cursor>()

  constructor(context: WayContext, history: PacketHistory, ports: BroadcastCatchUpPorts) {
    this.#c = context
    this.#history = history
    this.#ports = ports
  }

  /** New packets wait for a peer that has returned, because they would overflow its reorder buffer. */
  get ready(): boolean {
    return this.#cursors.size === 0 || this.#c.outbound.ready(this.#behind([...this.#cursors.keys()]))
  }

  serves(peer: string): boolean {
    return this.#cursors.has(peer)
  }

  /** Whether the history is about to evict a packet that one of the peers needs. */
  isFullFor(peers: readonly string[]): boolean {
    return this.#behind(peers).some((peer) => this.#history.isExpiring(this.#cursors.get(peer)!.next))
  }

  #behind(peers: readonly string[]): string[] {
    return peers.filter((peer) => (this.#cursors.get(peer)?.next ?? Number.POSITIVE_INFINITY) <= this.#history.last)
  }

  absence(peer: string): void {
    const { view, clock, limits } = this.#c
    if (view.isAbsent(peer) && !this.#cursors.has(peer)) {
      // Detection takes up to two failure timeouts. The receiver drops duplicates.
      const since = clock.monotonic() - 2 * limits.failureTimeout - SETTLED_MS
      const next = this.#history.firstSince(since)
      this.#cursors.set(peer, { next, channels: new Map(), scanned: next - 1 })
    }
    this.pump()
  }

  pump(): void {
    const { view } = this.#c
    for (const [peer, cursor] of this.#cursors) {
      if (view.isAbsent(peer)) this.#advance(peer, cursor)
      else if (!view.knows(peer) || this.#advance(peer, cursor)) this.#cursors.delete(peer)
    }
  }

  /**
   * Removes the publications that the current rules forbid the peer. The packet keeps its number, so the peer sees no gap
   * to repair. Its signature no longer matches, but a link authenticates the publisher by itself.
   */
  redacted(peer: string, packet: RetainedPacket): RetainedPacket {
    const { admission, order } = this.#c
    if (admission.mayRead(peer, '>')) return packet
    const opened = openPacket(packet.sealed)
    const allowed = new BatchWriter()
    let isComplete = true
    readBatch(opened.batch, (topic, bytes, stamp) => {
      if (admission.mayRead(peer, topic)) allowed.add(topic, bytes, stamp)
      else isComplete = false
    })
    if (isComplete) return packet
    if (this.#ports.isGossiped(packet, peer)) order?.redacted(peer, packet.causalNumbers.at(-1) ?? 0)
    // Both forms share the set, so a link that has taken this one is not given the original.
    packet.links ??= new WeakSet()
    return { ...packet, sealed: sealPacket(packetToSign({ ...opened, batch: allowed.finish() }), opened.signature) }
  }

  /** Each channel's first packet waits in the link, so that the receiver's stream does not start at a newer broadcast. */
  #openChannels(peer: string, cursor: Cursor): void {
    for (; cursor.scanned < this.#history.last; cursor.scanned++) {
      const packet = this.#history.at(cursor.scanned + 1)
      if (packet === undefined || cursor.channels.has(packet.channel) || !this.#ports.isGossiped(packet, peer)) continue
      cursor.channels.set(packet.channel, packet.order)
      const allowed = this.redacted(peer, packet)
      // The zone of a peer outside the view may be unknown, so a refusal is final only after its return.
      if (allowed === packet || this.#c.view.knows(peer)) this.#ports.send(peer, allowed)
    }
  }

  /** Returns whether the peer has been sent everything. */
  #advance(peer: string, cursor: Cursor): boolean {
    const { outbound, view } = this.#c
    this.#openChannels(peer, cursor)
    for (; cursor.next <= this.#history.last; cursor.next++) {
      const packet = this.#history.at(cursor.next)
      if (packet === undefined && cursor.channels.size > 0) outbound.onDropped(peer, 'stalled')
      // A channel's first packet is included, because the link that kept it may have been discarded.
      if (packet === undefined || packet.order < (cursor.channels.get(packet.channel) ?? Number.POSITIVE_INFINITY))
        continue
      if (!packet.isPublic && !this.#ports.isGossiped(packet, peer)) continue
      if (view.isAbsent(peer) || !outbound.hasRoom(peer)) return false
      this.#ports.send(peer, this.redacted(peer, packet))
    }
    return true
  }
}
