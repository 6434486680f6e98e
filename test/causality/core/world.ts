/** Simulates hosts whose streams delay, break and overtake each other, and checks the order of every delivery. */

import assert from 'node:assert/strict'
import { BlockDecoder, decodeStamp } from '../../../protocols/causality/block-decoder.ts'
import { BlockEncoder, encodeStamp } from '../../../protocols/causality/block-encoder.ts'
import {
  DeliveryPath,
  DestinationKind,
  deliveryPathOf,
  isDualPath,
  MAX_ENTRIES
} from '../../../protocols/causality/constants.ts'
import type { IncomingStamp, OutgoingStamp } from '../../../protocols/causality/messages.ts'
import { Cursor } from '../../../protocols/envelope/bytes/varint.ts'
import { EventSchedule } from '../../../scripts/simulate/event-schedule.ts'
import type { Mark } from '../../../src/causality/core/destination.ts'
import { type CausalInput, CausalOrder, type PublicationSource } from '../../../src/causality/core/order.ts'
import type { CausalEffect } from '../../../src/causality/core/types.ts'

export interface WorldOptions {
  hosts: number
  topics: number
  /** Latency in ms, drawn per frame. */
  delay: readonly [number, number]
  random: () => number
  /** Hosts that will crash. Order through them is not guaranteed. */
  doomed?: number
}

/** One transmission with its own sequence number. */
export interface Event {
  readonly id: number
  readonly from: string
  readonly to: ReadonlySet<string>
  readonly history: ReadonlySet<number>
  readonly once: boolean
}

interface Packet {
  readonly event: Event
  /** A dual-path publication arrives once per path. */
  readonly way: DeliveryPath
  readonly to: string
  readonly acknowledge: (() => void) | undefined
}

interface Stream {
  readonly encoder: BlockEncoder
  readonly decoder: BlockDecoder
  last: number
  broken: boolean
  /** Callbacks for messages that are undelivered or unacknowledged when the stream breaks. */
  readonly failures: Set<() => void>
}

interface Host {
  readonly name: string
  readonly order: CausalOrder<Packet>
  readonly doomed: boolean
  /** The topics of the host's at-most-once and at-least-once subscriptions. */
  readonly topics: ReadonlySet<string>
  readonly reliable: ReadonlySet<string>
  down: boolean
  /** The causal past of its next message. */
  readonly history: Set<number>
  /** The causal past of its delivered messages. */
  readonly followed: Set<number>
  /** By sequence number and delivery path. */
  readonly delivered: Set<string>
  /** The number of at-least-once publications that each peer has not consumed. */
  readonly untaken: Map<string, number>
  /** The numbers of the at-least-once publications that each peer has not received. */
  readonly unreceived: Map<string, number[]>
  /** Sends blocked by a full history. */
  readonly backlog: (() => void)[]
}

export class World {
  readonly hosts: Host[] = []
  readonly agenda = new EventSchedule()
  readonly stats = {
    sent: 0,
    delivered: 0,
    waited: 0,
    late: 0,
    gaps: 0,
    entries: 0,
    most: 0,
    blocked: 0,
    bytes: 0,
    frames: 0
  }
  readonly #options: WorldOptions
  readonly #byName = new Map<string, Host>()
  readonly #streams = new Map<string, Stream>()
  readonly #outstanding = new Set<number>()
  #serial = 0

  constructor(options: WorldOptions) {
    this.#options = options
    const { hosts, topics, random, doomed = 0 } = options
    for (let i = 0; i < hosts; i++) {
      const name = `h${i}`
      const some = () =>
        new Set(Array.from({ length: topics }, (_, t) => `t${t}`).filter(() => random() < Math.min(0.5, 8 / hosts)))
      const host: Host = {
        name,
        doomed: i < doomed,
        down: false,
        topics: some(),
        reliable: some(),
        history: new Set(),
        followed: new Set(),
        delivered: new Set(),
        backlog: [],
        untaken: new Map(),
        unreceived: new Map(),
        order: new CausalOrder<Packet>({
          self: name,
          epoch: 1,
          wants: (kind, topic) => (kind === DestinationKind.reliable ? host.reliable : host.topics).has(topic),
          alive: (peer) => !this.#byName.get(peer)!.down,
          retained: (peer) => (host.untaken.get(peer) ?? 0) > 0,
          unreceived: (peer) => host.unreceived.get(peer)?.[0] ?? Number.POSITIVE_INFINITY
        })
      }
      this.hosts.push(host)
      this.#byName.set(name, host)
      this.#tickLater(host)
    }
  }

  get #now(): number {
    return this.agenda.now
  }

  #later(): number {
    const [least, most] = this.#options.delay
    return least + (most - least) * this.#options.random()
  }

  /** The number of unacknowledged at-least-once messages and held messages. */
  get open(): number {
    return (
      this.#outstanding.size + this.hosts.reduce((sum, { order, down }) => sum + (down ? 0 : order.arrivals.waiting), 0)
    )
  }

  #record(from: Host, to: Iterable<string>, once: boolean): Event {
    const id = ++this.#serial
    const history = from.doomed ? new Set<number>() : new Set(from.history)
    const event = { id, from: from.name, to: new Set(to), history, once }
    if (!from.doomed) from.history.add(id)
    this.stats.sent++
    return event
  }

  /** Runs `send` once the history fits in a stamp. */
  #whenRoom(host: Host, send: () => void): void {
    if (host.backlog.length > 0 || host.order.sending.full) {
      this.stats.blocked++
      host.backlog.push(send)
    } else send()
  }

  #flush(host: Host): void {
    while (host.backlog.length > 0 && !host.order.sending.full && !host.down) host.backlog.shift()!()
  }

  #measured(stamp: OutgoingStamp): void {
    const { dependencies, own, again } = stamp
    const entries = dependencies.length - (own !== undefined && dependencies.includes(own) ? 1 : 0) + again.length
    this.stats.entries += entries
    this.stats.most = Math.max(this.stats.most, entries)
    if (again.length === 0) assert.ok(entries <= MAX_ENTRIES, `${entries} entries`)
  }

  atMostOnce(from: Host, to: Host, lane: string): void {
    this.#whenRoom(from, () => {
      if (from.down) return
      const { sending } = from.order
      const target = sending.destination(DestinationKind.host, to.name)
      const event = this.#record(from, [to.name], true)
      this.#frame(from, to, lane, sending.stamp(target), {
        event,
        way: DeliveryPath.link,
        to: to.name,
        acknowledge: undefined
      })
      sending.sent(target, this.#now)
    })
  }

  /** Retries until acknowledged, possibly to one of `others` after a stream breaks. */
  atLeastOnce(from: Host, to: Host, lane: string, others: readonly Host[]): void {
    this.#whenRoom(from, () => {
      if (from.down || to.down) return
      const { sending } = from.order
      const target = sending.destination(DestinationKind.host, to.name)
      const event = this.#record(from, [to.name], false)
      this.#outstanding.add(event.id)
      let mark: Mark | undefined
      const transmit = (stamp: OutgoingStamp): void => {
        const fail = (): void => {
          if (from.down) this.#outstanding.delete(event.id)
          else this.agenda.after(this.#later() * 4, again)
        }
        const acknowledge = (): void => {
          stream.failures.delete(fail)
          if (!this.#outstanding.delete(event.id) || from.down) return
          sending.settle(mark!, true)
        }
        const stream = this.#frame(from, to, lane, stamp, {
          event,
          way: DeliveryPath.link,
          to: to.name,
          acknowledge
        })
        stream.failures.add(fail)
      }
      const again = (): void => {
        if (!this.#outstanding.has(event.id)) return
        const other = others[0]
        if (from.down) this.#outstanding.delete(event.id)
        else if (to.down || (other !== undefined && this.#options.random() < 0.3)) {
          sending.settle(mark!, false)
          this.#outstanding.delete(event.id)
          if (other !== undefined && !other.down) this.atLeastOnce(from, other, lane, others.slice(1))
        } else transmit(sending.stampAgain(mark!))
      }
      transmit(sending.stamp(target))
      mark = sending.sentUntilSettled(target, this.#now)
    })
  }

  publish(from: Host, topic: string, kind: DestinationKind): void {
    this.#whenRoom(from, () => {
      if (from.down) return
      const { sending } = from.order
      const others = this.hosts.filter((host) => host !== from && !host.down)
      const reliable = kind === DestinationKind.reliable || isDualPath(kind)
      const ways = new Map<DeliveryPath, Host[]>()
      if (kind !== DestinationKind.reliable)
        ways.set(
          deliveryPathOf(kind),
          others.filter(({ topics }) => topics.has(topic))
        )
      if (reliable)
        ways.set(
          DeliveryPath.reliable,
          others.filter((host) => host.reliable.has(topic))
        )
      const event = this.#record(from, [from.name, ...[...ways.values()].flat().map(({ name }) => name)], true)
      const stamp = sending.stampMany(sending.destination(kind, topic))
      this.#measured(stamp)
      const block = encodeStamp(kind, stamp)
      this.#count(block.length)
      const by = (way: DeliveryPath) =>
        (ways.get(way) ?? []).map(({ name }) => sending.destination(DestinationKind.host, name))
      const once = kind === DestinationKind.reliable ? [] : by(deliveryPathOf(kind))
      sending.published(sending.destination(kind, topic), once, by(DeliveryPath.reliable), this.#now)
      for (const [way, hosts] of ways) {
        for (const to of hosts) this.#copy(from, to, way, { kind, way, topic, producer: from.name }, event, block)
      }
    })
  }

  /** Gossip reorders and loses messages. The reliable stream repairs its losses slowly. */
  #copy(from: Host, to: Host, way: DeliveryPath, source: PublicationSource, event: Event, block: Uint8Array): void {
    const reliable = way === DeliveryPath.reliable
    if (reliable) from.untaken.set(to.name, (from.untaken.get(to.name) ?? 0) + 1)
    const take = (): void => void from.untaken.set(to.name, from.untaken.get(to.name)! - 1)
    const packet = { event, way, to: to.name, acknowledge: reliable ? take : undefined }
    const arrive = (): void => this.#arrive(to, decodeStamp(block).stamp, from.name, packet, source)
    if (way === DeliveryPath.link) this.#carry(from, to, 'p', arrive)
    else if (reliable) {
      const numbers = from.unreceived.get(to.name) ?? []
      from.unreceived.set(to.name, numbers)
      numbers.push(from.order.sending.last)
      const taken = (): void => {
        numbers.shift()
        arrive()
      }
      this.#carry(from, to, 'q', taken, 3)
    } else if (this.#options.random() > 0.02) this.agenda.after(this.#later(), arrive)
  }

  #frame(from: Host, to: Host, lane: string, stamp: OutgoingStamp, packet: Packet): Stream {
    this.#measured(stamp)
    const stream = this.#stream(from, to, lane)
    const out = Buffer.alloc(stream.encoder.measure(stamp))
    const block = out.subarray(0, stream.encoder.write(out, 0, stamp))
    this.#count(block.length)
    return this.#carry(from, to, lane, () => {
      stream.decoder.read(new Cursor().open(block))
      this.#arrive(to, stream.decoder, from.name, packet)
    })
  }

  #count(bytes: number): void {
    this.stats.frames++
    this.stats.bytes += bytes
  }

  #stream(from: Host, to: Host, lane: string): Stream {
    const key = `${from.name}>${to.name}/${lane}`
    let stream = this.#streams.get(key)
    if (stream === undefined) {
      stream = { encoder: new BlockEncoder(), decoder: new BlockDecoder(), last: 0, broken: false, failures: new Set() }
      this.#streams.set(key, stream)
    }
    return stream
  }

  /** Delivers in order on one stream, unless the stream breaks first. */
  #carry(from: Host, to: Host, lane: string, arrive: () => void, slower = 1): Stream {
    const stream = this.#stream(from, to, lane)
    stream.last = Math.max(stream.last, this.#now + slower * this.#later())
    this.agenda.after(stream.last - this.#now, () => {
      if (!stream.broken && !to.down) arrive()
    })
    return stream
  }

  #arrive(to: Host, stamp: IncomingStamp, from: string, packet: Packet, publication?: PublicationSource): void {
    if (to.down) return
    const sink = { push: (effect: CausalEffect<Packet>) => this.#perform(to, effect) }
    const isDeliverable =
      publication === undefined
        ? to.order.arrive(stamp, from, packet, 1, this.#now, sink)
        : to.order.arrivePublication(stamp, publication, packet, 1, this.#now, sink)
    if (isDeliverable) {
      this.#hand(to, packet)
      to.order.release(this.#now, sink)
    }
    this.#flush(to)
  }

  #perform(host: Host, effect: CausalEffect<Packet>): void {
    switch (effect.kind) {
      case 'deliver':
        this.stats.waited++
        this.#hand(host, effect.item)
        break
      case 'late':
        this.stats.late++
        if (!effect.item.event.once) this.#hand(host, effect.item)
        break
      case 'gap':
        this.stats.gaps++
        break
      case 'ask':
      case 'passed':
        this.#tell(host, effect.peer, { kind: effect.kind, peer: host.name, statement: effect.statement })
        break
      case 'missing':
      case 'fill':
      case 'coming':
        this.#tell(host, effect.peer, { ...effect, peer: host.name } as CausalInput)
        break
    }
  }

  #tell(from: Host, peer: string, input: CausalInput): void {
    const to = this.#byName.get(peer)!
    this.#carry(from, to, 'c', () => this.handle(to, input))
  }

  handle(host: Host, input: CausalInput): void {
    if (host.down) return
    host.order.handle(input, this.#now, { push: (effect) => this.#perform(host, effect) })
    this.#flush(host)
  }

  #hand(host: Host, packet: Packet): void {
    this.stats.delivered++
    this.#check(host, packet.event, packet.way)
    const { acknowledge } = packet
    if (acknowledge !== undefined) this.agenda.after(this.#later(), acknowledge)
  }

  /** A message delivered after a successor violates the order, unless it is a duplicate. */
  #check(host: Host, event: Event, way: DeliveryPath): void {
    if (event.history.has(event.id)) return
    const copy = `${event.id}/${way}`
    const again = host.delivered.has(copy)
    assert.ok(
      again || !host.followed.has(event.id),
      `${host.name} received ${event.id} of ${event.from} after its successor`
    )
    host.delivered.add(copy)
    for (const id of event.history) host.followed.add(id)
    if (this.#byName.get(event.from)!.doomed) return
    for (const id of event.history) host.history.add(id)
    host.history.add(event.id)
  }

  /** Breaks every stream from one host to another and drops the data in flight. */
  sever(from: Host, to: Host): void {
    for (const lane of ['a', 'b', 'p', 'c']) {
      const key = `${from.name}>${to.name}/${lane}`
      const stream = this.#streams.get(key)
      if (stream === undefined) continue
      this.#streams.delete(key)
      stream.broken = true
      this.handle(from, { kind: 'severed', peer: to.name })
      for (const fail of [...stream.failures]) fail()
    }
  }

  /** Crashes a host. The others notice at different times. */
  crash(host: Host): void {
    host.down = true
    for (const other of this.hosts) {
      if (other === host) continue
      this.sever(host, other)
      this.sever(other, host)
      this.agenda.after(this.#later(), () => this.handle(other, { kind: 'gone', peer: host.name }))
    }
  }

  #tickLater(host: Host): void {
    this.agenda.after(10, () => {
      if (host.down) return
      if (host.order.active) this.handle(host, { kind: 'tick' })
      this.#tickLater(host)
    })
  }

  run(ms: number): void {
    this.agenda.run(ms)
  }
}
