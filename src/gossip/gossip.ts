/** Gossip driver: connects the state machine, listeners and maps to links, the broadcast and timers. */

import { MeshError } from '../../protocols/errors.ts'
import { decodeGossip } from '../../protocols/gossip/codec.ts'
import { GOSSIP, MAP_TOPIC, MAX_RUMOUR_BYTES } from '../../protocols/gossip/constants.ts'
import type { RumourMessage, SealedPacket } from '../../protocols/gossip/messages.ts'
import { readRumours } from '../../protocols/gossip/packet.ts'
import { channelsOf } from '../base/broadcast-channels.ts'
import type { QueueLimits } from '../base/core/flow/watermarks.ts'
import { matches } from '../base/core/topic-pattern.ts'
import type { Broadcast, Timer, Verdict } from '../base/ports.ts'
import type { Link, LinkHandler } from '../links/types.ts'
import type { RefusalReason } from '../security/sealed/core/refusal.ts'
import { Coalescer } from '../telemetry/coalesce.ts'
import { type GossipEffect, type GossipInput, GossipMachine } from './core/machine.ts'
import type { ReceivedRumour, RumourListener } from './listeners.ts'
import { Listeners } from './listeners.ts'
import { Maps, mapName } from './maps.ts'
import { RumourOutbox } from './outbox.ts'
import { RumourValidator } from './rumour-validator.ts'
import { COUNTED, GossipSender } from './sender.ts'
import type { GossipComponents } from './types.ts'

/**
 * Implements protocols/gossip/README.md. It registers its handlers immediately, but joins the broadcast channel and
 * sends traffic only after some node has used gossip.
 *
 * @example
 * const gossip = new GossipDriver(components)
 * const rumours = gossip.listen('config.*', limits)
 * await gossip.spread('config.changed', bytes, 30_000, 3)
 */
export class GossipDriver implements LinkHandler {
  readonly protocol = GOSSIP
  readonly lanes = ['bulk'] as const
  readonly counted = COUNTED
  readonly maps: Maps
  readonly #c: GossipComponents
  readonly #broadcast: Broadcast
  readonly #machine: GossipMachine
  readonly #sender: GossipSender
  readonly #outbox: RumourOutbox
  readonly #arrivals: RumourValidator
  readonly #listeners: Listeners
  readonly #coalescer: Coalescer
  #joined = false
  #stopped = false
  #round: { timer: Timer; due: number } | undefined

  constructor(components: GossipComponents) {
    const { host, links, clock, rng, options } = components
    this.#c = components
    this.#sender = new GossipSender(components)
    this.#coalescer = new Coalescer(clock)
    this.#machine = new GossipMachine(options, () => rng.random())
    this.#listeners = new Listeners({ ...components, coalescer: this.#coalescer })
    const refused = (peer: string, reason: RefusalReason): void => this.#refused(peer, reason)
    this.#arrivals = new RumourValidator({ ...components, refused, heard: (packet) => this.#machine.heard(packet) })
    this.#outbox = new RumourOutbox({
      ...components,
      living: (life) => ({
        bytes: this.#machine.bytesOf(host.peer, life),
        oldest: this.#machine.oldestOf(host.peer, life)
      }),
      sealed: (packet) => this.#sealed(packet)
    })
    this.maps = new Maps({
      ...components,
      sender: this.#sender,
      spread: (map, changes, ttl, fanout) => this.spread(MAP_TOPIC + map, changes, ttl, fanout),
      refused: (peer) => this.#refused(peer, 'malformed'),
      opened: () => this.#listen()
    })
    links.register(this)
    this.#broadcast = channelsOf(components.broadcast, GOSSIP)
    this.#broadcast.onMessage = (_channel, bytes, hops) => this.#heard(bytes, hops)
  }

  /**
   * Resolves once the rumour is signed and passed to the broadcast. Rejects with `ERR_MESSAGE_TOO_LARGE`,
   * `ERR_QUEUE_FULL` or `ERR_STOPPED`.
   */
  async spread(topic: string, message: Uint8Array, ttl: number, fanout: number): Promise<void> {
    if (this.#stopped) throw new MeshError('ERR_STOPPED', 'Gossip has stopped.')
    if (message.length > MAX_RUMOUR_BYTES) {
      const text = `The rumour has ${message.length} bytes; the limit is ${MAX_RUMOUR_BYTES}. Use publish() or a stream.`
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', text)
    }
    this.#join()
    await this.#outbox.spread(topic, message, ttl, fanout)
  }

  /** The listener first receives the stored, unexpired rumours. */
  listen(pattern: string, limits: QueueLimits, signal?: AbortSignal): RumourListener {
    const living = [...this.#machine.unexpired(this.#c.clock.monotonic())]
    const listener = this.#listeners.add(pattern, limits, this.#storedRumours(pattern, living), signal)
    if (this.#stopped) listener.close()
    else this.#listen()
    return listener
  }

  /** Resolves once all local rumours have been passed to the broadcast. */
  async flushed(): Promise<void> {
    await this.maps.flushed()
    await this.#outbox.flushed()
  }

  /** Resolves once all local rumours have been sent to a peer, or no peer is connected. */
  async drained(): Promise<void> {
    await this.flushed().catch(() => {})
    const { clock } = this.#c
    while (!this.#stopped && this.#machine.hasUnsent && this.#peers().length > 0) {
      await new Promise<void>((resolve) => clock.after(5, resolve))
    }
  }

  /** Flushes pending writes, then closes listeners, watchers and maps. Does not wait for peers. */
  async stop(): Promise<void> {
    await this.flushed().catch(() => {})
    this.#stopped = true
    this.#round?.timer.cancel()
    this.maps.stop()
    this.#listeners.stop()
    this.#coalescer.stop()
    if (this.#joined) this.#broadcast.leave(GOSSIP)
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const message = decodeGossip(kind, body)
    if (COUNTED.has(kind)) link.consumed(body.length)
    if (this.#stopped) return
    this.#join()
    if (!this.#sender.received(link, message)) return
    if ('map' in message) this.maps.receive(link.peer, message, link)
    else if (message.kind !== 'packet') this.#receive(link, message)
    else {
      void this.#arrivals.relayed(link, message.packet).then((isNew) => {
        if (!isNew) return
        this.#broadcast.expect?.()
        const age = Math.max(message.age, this.#arrivals.ageOf(message.packet))
        this.#receive(link, { ...message, age })
      })
    }
  }

  #receive(link: Link, message: RumourMessage): void {
    this.#handle({ kind: 'receive', from: link.peer, message }, link)
  }

  async #heard(bytes: Uint8Array, hops: number): Promise<Verdict> {
    const packet = await this.#arrivals.broadcast(bytes)
    if (typeof packet === 'string') return packet
    this.#handle({ kind: 'heard', packet, hops, age: Math.max(0, this.#arrivals.ageOf(packet)) })
    return 'genuine'
  }

  async #sealed(packet: SealedPacket): Promise<void> {
    const audience = new Set(this.#broadcast.subscribers(GOSSIP))
    const isWhole = this.#peers().every((peer) => audience.has(peer))
    this.#handle({ kind: 'spread', packet, audience: isWhole ? 'all' : audience.size > 0 ? 'some' : 'none' })
    // Anti-entropy makes up for a failed broadcast.
    if (audience.size > 0) await this.#broadcast.publish(GOSSIP, packet.bytes).catch(() => {})
  }

  #handle(input: GossipInput, reply?: Link): void {
    if (this.#stopped) return
    const effects: GossipEffect[] = []
    this.#machine.handle(input, this.#c.clock.monotonic(), effects)
    const sendings = effects.filter((effect) => effect.kind === 'send')
    this.#sender.sendAll(sendings, reply)
    for (const effect of effects) this.#perform(effect)
  }

  #perform(effect: GossipEffect): void {
    if (effect.kind === 'deliver') this.#deliver(effect.packet, effect.hops)
    else if (effect.kind === 'wake') this.#wake(effect.after)
    else if (effect.kind === 'forgotten') {
      const emit = (packets: number): void => this.#c.emit({ kind: 'gossip-forgotten', packets })
      for (let i = 0; i < effect.packets; i++) this.#coalescer.note('forgotten', 0, emit)
    }
  }

  #deliver(packet: SealedPacket, hops: number): void {
    if (this.#listeners.size === 0 && this.maps.size === 0) return
    for (const heard of this.#rumoursOf(packet, hops)) {
      if (heard.topic.startsWith(MAP_TOPIC)) this.maps.applyRumour(heard.topic.slice(MAP_TOPIC.length), heard)
      else this.#listeners.offer(heard)
    }
  }

  *#storedRumours(
    pattern: string,
    living: readonly { packet: SealedPacket; hops: number; until: number }[]
  ): Generator<ReceivedRumour> {
    for (const { packet, hops, until } of living) {
      if (until <= this.#c.clock.monotonic()) continue
      for (const heard of this.#rumoursOf(packet, hops)) {
        if (!heard.topic.startsWith(MAP_TOPIC) && matches(pattern, heard.topic)) yield heard
      }
    }
  }

  #rumoursOf(packet: SealedPacket, hops: number): ReceivedRumour[] {
    const { origin } = packet
    const rumours: ReceivedRumour[] = []
    try {
      readRumours(packet, (topic, bytes) => {
        if (this.#admits(origin, nameOf(topic))) rumours.push({ topic, bytes, hops, origin })
      })
    } catch {
      this.#refused(origin, 'malformed')
    }
    return rumours
  }

  #admits(origin: string, name: string): boolean {
    return origin === this.#c.host.peer || this.#c.admits(origin, name)
  }

  #refused(peer: string, reason: RefusalReason): void {
    const emit = (count: number): void => this.#c.emit({ kind: 'refused', peer, reason, count })
    this.#coalescer.note(`refused ${reason} ${peer}`, 0, emit)
  }

  /** The connected members. */
  #peers(): string[] {
    const { host, membership } = this.#c
    return Array.from(membership.members(), ({ record }) => record.peer).filter((peer) => host.isConnected(peer))
  }

  #listen(): void {
    this.#join()
    this.#handle({ kind: 'listen' })
  }

  #join(): void {
    if (this.#joined) return
    this.#joined = true
    this.#broadcast.join(GOSSIP)
  }

  #wake(after: number): void {
    const { clock } = this.#c
    const due = clock.monotonic() + after
    if (this.#round !== undefined && this.#round.due <= due) return
    this.#round?.timer.cancel()
    const timer = clock.after(after, () => {
      this.#round = undefined
      this.#handle({ kind: 'round', peers: this.#peers() })
    })
    this.#round = { timer, due }
  }
}

/** The name that access rules match: the topic, or the map's name for map changes. */
function nameOf(topic: string): string {
  return topic.startsWith(MAP_TOPIC) ? mapName(topic.slice(MAP_TOPIC.length)) : topic
}
