/** Drives one reorder buffer for each publisher and broadcast channel. */

import type { Repair, SignedPacket } from '../../../protocols/publish-subscribe/messages.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { PublisherEpoch } from '../core/publisher-epoch.ts'
import type { StreamLimits } from '../core/stream-limits.ts'
import { ChannelStream, type StreamEffect, type StreamInput } from './core/channel-stream.ts'

interface Slot {
  stream: ChannelStream<SignedPacket>
  timer: Timer | undefined
  /** When this node joined the channel, on the publisher's clock. Too early by the delay of the fastest packet. */
  joinedAt: number | undefined
}

interface Publisher {
  readonly currentEpoch: PublisherEpoch
  epoch: number
  /** The latest packet timestamp, in wall-clock ms. */
  time: number
  channels: Map<number, Slot>
}

/** Callbacks that carry out a stream's effects. */
export interface StreamActions {
  /** The publisher's incarnation, if known. */
  incarnation(publisher: string): number | undefined
  deliver(packet: SignedPacket): void
  duplicate(publisher: string): void
  repair(publisher: string, range: Repair, joinedAt: number | undefined): void
  lost(publisher: string, channel: number, packets: number): void
  synced(publisher: string, token: number): void
  /** Reports an evicted publisher whose latest packet was signed at `time`. */
  forgot(time: number): void
}

/** Tracks the `limit` most recently heard publishers. */
export class PublisherStreams {
  readonly #clock: Clock
  readonly #limits: StreamLimits
  readonly #limit: number
  readonly #actions: StreamActions
  readonly #publishers = new Map<string, Publisher>()

  constructor(clock: Clock, limits: StreamLimits, limit: number, actions: StreamActions) {
    this.#clock = clock
    this.#limits = limits
    this.#limit = limit
    this.#actions = actions
  }

  get size(): number {
    return this.#publishers.size
  }

  /**
   * Classifies a packet before signature verification: `stale` is from an earlier incarnation, and `seen` is a
   * duplicate.
   */
  classify({ publisher, epoch, channel, number }: SignedPacket): 'new' | 'seen' | 'stale' {
    const known = this.#publishers.get(publisher)
    if (known === undefined) return 'new'
    if (known.currentEpoch.isStale(epoch, this.#actions.incarnation(publisher))) return 'stale'
    if (epoch !== known.epoch) return 'new'
    return known.channels.get(channel)?.stream.seen(number) ? 'seen' : 'new'
  }

  /** Handles an authenticated packet. `joinedFor` is in ms, and undefined if this node is not in the channel. */
  packet(packet: SignedPacket, joinedFor: number | undefined): void {
    const { publisher, epoch, channel, number } = packet
    const slot = this.#slot(packet, joinedFor)
    if (slot === undefined) return
    const joined = joinedFor !== undefined
    const bytes = packet.signed.length
    this.#handle(publisher, epoch, channel, slot, { kind: 'packet', number, bytes, packet, joined })
  }

  /** Requests a validly signed but possibly replayed packet from its publisher. */
  requestPacket(packet: SignedPacket, joinedFor: number): void {
    const { publisher, epoch, channel, number } = packet
    const slot = this.#slot(packet, joinedFor)
    if (slot !== undefined) this.#handle(publisher, epoch, channel, slot, { kind: 'observed', number })
  }

  skip(publisher: string, epoch: number, channel: number, from: number, to: number, lost: number): void {
    const known = this.#publishers.get(publisher)
    const slot = known?.epoch === epoch ? known.channels.get(channel) : undefined
    if (slot !== undefined) this.#handle(publisher, epoch, channel, slot, { kind: 'skip', from, to, lost })
  }

  sync(publisher: string, channel: number, number: number, token: number): void {
    const known = this.#publishers.get(publisher)
    const slot = known?.channels.get(channel)
    if (known === undefined || slot === undefined) this.#actions.synced(publisher, token)
    else this.#handle(publisher, known.epoch, channel, slot, { kind: 'sync', number, token })
  }

  #slot({ publisher: name, epoch, channel, time }: SignedPacket, joinedFor: number | undefined): Slot | undefined {
    let publisher = this.#publishers.get(name)
    const incarnation = this.#actions.incarnation(name)
    const { currentEpoch } = publisher ?? { currentEpoch: new PublisherEpoch() }
    if (currentEpoch.isStale(epoch, incarnation)) return undefined
    currentEpoch.accept(epoch, incarnation)
    if (publisher?.epoch !== epoch) {
      this.#forget(name)
      publisher = { currentEpoch, epoch, time, channels: new Map() }
    }
    publisher.time = Math.max(publisher.time, time)
    // Mark it as most recently used.
    this.#publishers.delete(name)
    this.#publishers.set(name, publisher)
    if (this.#publishers.size > this.#limit) {
      const [oldest, { time }] = this.#publishers.entries().next().value!
      this.#forget(oldest)
      this.#actions.forgot(time)
    }
    let slot = publisher.channels.get(channel)
    if (slot === undefined) {
      slot = { stream: new ChannelStream(this.#limits), timer: undefined, joinedAt: undefined }
      publisher.channels.set(channel, slot)
    }
    if (joinedFor !== undefined) slot.joinedAt = Math.max(slot.joinedAt ?? 0, time - joinedFor)
    return slot
  }

  #handle(publisher: string, epoch: number, channel: number, slot: Slot, input: StreamInput<SignedPacket>): void {
    const effects: StreamEffect<SignedPacket>[] = []
    slot.stream.handle(input, this.#clock.monotonic(), effects)
    for (const effect of effects) {
      if (effect.kind === 'deliver') this.#actions.deliver(effect.packet)
      else if (effect.kind === 'duplicate') this.#actions.duplicate(publisher)
      else if (effect.kind === 'repair')
        this.#actions.repair(publisher, { epoch, channel, from: effect.from, to: effect.to }, slot.joinedAt)
      else if (effect.kind === 'lost') this.#actions.lost(publisher, channel, effect.packets)
      else if (effect.kind === 'synced') this.#actions.synced(publisher, effect.token)
      else {
        slot.timer?.cancel()
        slot.timer = this.#clock.after(effect.ms, () =>
          this.#handle(publisher, epoch, channel, slot, { kind: 'timer' })
        )
      }
    }
  }

  #forget(name: string): void {
    for (const slot of this.#publishers.get(name)?.channels.values() ?? []) slot.timer?.cancel()
    this.#publishers.delete(name)
  }

  stop(): void {
    for (const name of [...this.#publishers.keys()]) this.#forget(name)
  }
}
