/** Gossip driver: connects the state machine, listeners and maps to links, the broadcast and timers. */

import { MeshError } from '../../protocols/errors.ts'
import { decodeGossip } from '../../protocols/gossip/codec.ts'
import { GOSSIP, MAP_TOPIC, MAX_RUMOUR_BYTES } from '../../protocols/gossip/constants.ts'
import type { RumourMessage, SealedPacket } from '../../protocols/gossip/messages.ts'
import { readRumours } from '../../protocols/gossip/packet.ts'
import { channelsOf } from '../base/broadcast-channels.ts'
import type { QueueLimits } from '../base/core/flow/watermarks.ts'
import { matches } from '../base/core/topic-pattern.ts'
import { sleep, type WaitBounds } from '../base/deadline.ts'
import type { Broadcast, Timer, Verdict } from '../base/ports.ts'
import type { Link, LinkHandler } from '../links/types.ts'
import type { RefusalReason } from '../security/sealed/core/refusal.ts'
import { Coalescer } from '../telemetry/coalesce.ts'
import { AbsenceRelay } from './absence-relay.ts'
import { type GossipEffect, type GossipInput, GossipMachine } from './core/machine.ts'
import type { ReceivedRumour, RumourListener } from './listeners.ts'
import { Listeners } from './listeners.ts'
import { Maps } from './maps.ts'
import { RumourOutbox } from './outbox.ts'
import { RumourValidator } from './rumour-validator.ts'
import { COUNTED, GossipSender } from './sender.ts'
import { mapName } from './shared-map.ts'
import type { GossipComponents } from './types.ts'

/** How long `spread()` waits by default for the node to join. */
const JOIN_WAIT_MS = 5_000
/** A stopping node hands its rumours to this many peers, in case some of them are stopping too. */
const MAX_HEIRS = 8
/** How long it waits for the other peers, once every rumour of its own is confirmed. */
const HAND_OVER_MS = 500
const HAND_OVER_POLL_MS = 5
/** The time between its digests to one peer, in addition to two round trips. */
const HAND_OVER_RETRY_MS = 20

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
  /** When the hand-over of a stopping node last advanced on a slow connection, in monotonic ms. */
  movedAt = Number.NEGATIVE_INFINITY
  /** What `stop()` has discarded. Calls are accepted until then, so an earlier count could miss some. */
  abandoned = { rumours: 0, mapWrites: 0 }
  readonly #c: GossipComponents
  readonly #broadcast: Broadcast
  readonly #machine: GossipMachine
  readonly #sender: GossipSender
  readonly #outbox: RumourOutbox
  readonly #arrivals: RumourValidator
  readonly #listeners: Listeners
  readonly #coalescer: Coalescer
  readonly #absences: AbsenceRelay
  /** When a stopping node last sent its digest to each peer, in monotonic ms. */
  readonly #handedAt = new Map<string, number>()
  /** Set once the node drains: the peers that it has not seen leave. It gives up on them early, but they may return. */
  #awaited: Set<string> | undefined
  #joined = false
  #stopped = false
  #round: { timer: Timer; due: number } | undefined

  constructor(components: GossipComponents) {
    const { host, links, clock, rng, options } = components
    this.#c = components
    this.#sender = new GossipSender(components)
    this.#absences = new AbsenceRelay(components)
    this.#coalescer = new Coalescer(clock)
    this.#machine = new GossipMachine(options, () => rng.random(), { topicsOf, wallTime: () => clock.now() })
    this.#listeners = new Listeners({ ...components, coalescer: this.#coalescer })
    const refused = (peer: string, reason: RefusalReason): void => this.#refused(peer, reason)
    this.#arrivals = new RumourValidator({ ...components, refused, heard: (packet) => this.#machine.heard(packet) })
    this.#outbox = new RumourOutbox({
      ...components,
      living: (life) => ({
        bytes: this.#machine.bytesOf(host.peer, life),
        total: this.#machine.bytes,
        oldest: this.#machine.oldestOf(host.peer, life)
      }),
      sealed: (packet) => this.#sealed(packet)
    })
    this.maps = new Maps({
      ...components,
      sender: this.#sender,
      spread: async (map, changes, ttl, fanout) => void (await this.#send(MAP_TOPIC + map, changes, ttl, fanout)),
      refused: (peer) => this.#refused(peer, 'malformed'),
      isWholeMesh: (isGone) => this.#isWholeMesh(isGone),
      opened: () => this.#listen()
    })
    links.register(this)
    this.#broadcast = channelsOf(components.broadcast, GOSSIP)
    this.#broadcast.onMessage = (_channel, bytes, hops) => this.#heard(bytes, hops)
  }

  /**
   * Resolves once the rumour is signed and passed to the broadcast, and the node has joined. Local listeners get it in
   * any case. Rejects with `ERR_MESSAGE_TOO_LARGE`, `ERR_QUEUE_FULL`, `ERR_NOT_JOINED` or `ERR_STOPPED`.
   */
  async spread(topic: string, message: Uint8Array, ttl: number, fanout: number, wait: WaitBounds = {}): Promise<void> {
    // A rumour that has expired when the node joins would reach no peer.
    const timeout = Math.min(ttl, wait.timeout ?? JOIN_WAIT_MS)
    const joined = this.#c.membership.whenJoined({ signal: wait.signal, timeout })
    const [packet] = await Promise.all([this.#send(topic, message, ttl, fanout), joined])
    if (this.#stopped) throw stopped()
    this.#handle({ kind: 'accepted', packet })
    // Any earlier round found no peer.
    if (joined !== undefined) this.#handle({ kind: 'listen' })
  }

  async #send(topic: string, message: Uint8Array, ttl: number, fanout: number): Promise<SealedPacket> {
    if (this.#stopped) throw stopped()
    if (message.length > MAX_RUMOUR_BYTES) {
      const text = `The rumour has ${message.length} bytes; the limit is ${MAX_RUMOUR_BYTES}. Use publish() or a stream.`
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', text)
    }
    this.#join()
    return this.#outbox.spread(topic, message, ttl, fanout)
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

  /**
   * Hands the unexpired rumours to the connected peers, including those that other nodes have spread. Resolves once
   * nothing would be abandoned, and those peers have confirmed them or made no progress for `HAND_OVER_MS`. Never rejects.
   */
  async drained(): Promise<void> {
    this.#awaited ??= this.#watchPeers()
    this.#handle({ kind: 'hand-over', peers: [] })
    await this.flushed().catch(() => {})
    const { clock, broadcast, links } = this.#c
    const began = clock.monotonic()
    let backlog = 0
    while (!this.#stopped) {
      const now = clock.monotonic()
      const isOwed = this.#abandoned > 0
      const isLate = now >= Math.max(began, this.movedAt) + HAND_OVER_MS
      const heirs = this.#peers().slice(0, isOwed && isLate ? undefined : MAX_HEIRS)
      const peers = heirs.filter((peer) => this.#machine.awaitsHandOver(peer, now))
      if (!isOwed && (peers.length === 0 || isLate)) return
      const before = backlog
      backlog = peers.reduce((sum, peer) => sum + (broadcast.backlog?.(peer) ?? 0), 0)
      this.movedAt =
        backlog < before ? now : Math.max(this.movedAt, ...peers.map((peer) => links.movedAt(peer, GOSSIP)))
      this.#handOver(peers, now)
      await sleep(clock, HAND_OVER_POLL_MS)
    }
  }

  #watchPeers(): Set<string> {
    const { membership, links } = this.#c
    const peers = new Set(links.reconnections?.peers())
    membership.subscribe((event) => {
      if (event.kind !== 'member-down') return
      if (event.reason === 'dead') peers.add(event.member.record.peer)
      else peers.delete(event.member.record.peer)
    })
    return peers
  }

  /** A peer's digest lacks what is still travelling to it, so each request waits for the traffic before it. */
  #handOver(candidates: readonly string[], now: number): void {
    const { links, broadcast } = this.#c
    const peers = candidates.filter((peer) => {
      const last = Math.max(this.#handedAt.get(peer) ?? Number.NEGATIVE_INFINITY, links.movedAt(peer, GOSSIP))
      return now >= last + 2 * (links.roundTripTo(peer) ?? 0) + HAND_OVER_RETRY_MS && !broadcast.backlog?.(peer)
    })
    for (const peer of peers) this.#handedAt.set(peer, now)
    this.#handle({ kind: 'hand-over', peers })
  }

  /** The number of unexpired rumours, its own or taken over, that are not safe with a peer. It owes none if no node stays. */
  get #abandoned(): number {
    const unconfirmed = this.#machine.unconfirmed(this.#c.clock.monotonic())
    return unconfirmed === 0 || this.#isWholeMesh((peer) => this.#machine.isStoppingHeir(peer)) ? 0 : unconfirmed
  }

  /** Whether the node has joined, and knows no member but those that `isGone` names. */
  #isWholeMesh(isGone: (peer: string) => boolean = () => false): boolean {
    const { membership, links } = this.#c
    const awaitsPeer = Boolean(links.reconnections?.size || this.#awaited?.size)
    return (
      membership.isJoined &&
      !awaitsPeer &&
      Iterator.from(membership.members()).every(({ record }) => isGone(record.peer))
    )
  }

  /** Flushes pending writes, then closes listeners, watchers and maps. Waits for peers only to pass on records of stored copies. */
  async stop(): Promise<void> {
    await this.flushed().catch(() => {})
    this.abandoned = { rumours: this.#abandoned, mapWrites: this.maps.abandoned }
    this.#stopped = true
    this.#round?.timer.cancel()
    this.maps.stop()
    this.#listeners.stop()
    this.#coalescer.stop()
    if (this.#joined) this.#broadcast.leave(GOSSIP)
    await this.#absences.stop()
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const message = decodeGossip(kind, body)
    if (COUNTED.has(kind)) link.consumed(body.length)
    if (this.#stopped) return
    if (message.kind === 'absent-copies') {
      this.#absences.receive(message.records)
      return
    }
    if (message.kind === 'map-inquiry' || message.kind === 'map-holders') {
      this.maps.inquiries.receive(link, message)
      return
    }
    this.#join()
    if (!this.#sender.received(link, message)) return
    if ('map' in message) this.maps.receive(link.peer, message, link)
    else if (message.kind !== 'packet') this.#receive(link, message)
    else {
      void this.#arrivals.relayed(link, message.packet).then((classification) => {
        // A peer offers only packets that are unexpired by its own clock, so the clocks disagree.
        if (classification === 'stale') this.#listeners.skewed(topicsOf(message.packet))
        if (classification !== 'new') return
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
    // The monotonic clock stands still during a sleep, so the machine may offer a packet that has expired.
    const sendings = effects
      .filter((effect) => effect.kind === 'send')
      .filter(({ message }) => message.kind !== 'packet' || this.#arrivals.ageOf(message.packet) < message.packet.ttl)
    this.#sender.sendAll(sendings, reply, input.kind === 'hand-over')
    for (const effect of effects) this.#perform(effect)
  }

  #perform(effect: GossipEffect): void {
    if (effect.kind === 'deliver') this.#deliver(effect.packet, effect.hops)
    else if (effect.kind === 'wake') this.#wake(effect.after)
    else if (effect.kind === 'gap') this.#listeners.evicted(effect.evicted)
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
    living: readonly { packet: SealedPacket; hops: number }[]
  ): Generator<ReceivedRumour> {
    for (const { packet, hops } of living) {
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

function stopped(): MeshError {
  return new MeshError('ERR_STOPPED', 'Gossip has stopped.')
}

/** Leaves out the changes of maps, which have their own hand-over. */
function topicsOf(packet: SealedPacket): string[] {
  const topics: string[] = []
  try {
    readRumours(packet, (topic) => void topics.push(topic))
  } catch {
    // The delivery of a malformed packet has already reported it.
  }
  return topics.filter((topic) => !topic.startsWith(MAP_TOPIC))
}

/** The name that access rules match: the topic, or the map's name for map changes. */
function nameOf(topic: string): string {
  return topic.startsWith(MAP_TOPIC) ? mapName(topic.slice(MAP_TOPIC.length)) : topic
}
