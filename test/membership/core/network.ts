/**
 * Simulates membership machines on lossy links in virtual time. A cut link stays half-open until one side closes it. A
 * crash resets only the connections that are not cut.
 */

import { decodeMessage, encodeMessage } from '../../../protocols/overlay/codec.ts'
import type { OverlayMessage, OverlayRecord } from '../../../protocols/overlay/messages.ts'
import { encodeRecord, encodeSignedRecord } from '../../../protocols/overlay/record.ts'
import { EventSchedule } from '../../../scripts/simulate/event-schedule.ts'
import type { MembershipEffect, MembershipInput } from '../../../src/membership/core/effects.ts'
import { MembershipMachine } from '../../../src/membership/core/machine.ts'
import { type MembershipOptions, withDefaults } from '../../../src/membership/core/options.ts'
import type { MembershipEvent, Traffic } from '../../../src/membership/core/types.ts'
import { seeded } from '../../base/core/seeded.ts'

export interface NetworkOptions {
  seed: number
  /** The one-way delay range in ms. */
  delay?: [number, number]
  /** Frame loss in both directions. It models full queues, since real links are reliable. */
  loss?: number
  membership?: Partial<MembershipOptions>
  /** Reports every connection as in use, so that nodes go on pinging. It is the baseline for detection times. */
  usesPings?: boolean
  /** All nodes tick together, as in one process. */
  alignsTicks?: boolean
  /** The ms that a dial takes in addition to the delay. */
  dialTime?: (from: string, to: string) => number
  /** The ms after connecting in which the streams open. No frame arrives before that. */
  setupTime?: (from: string, to: string) => number
  /** Dials that fail although the target runs. */
  refuses?: (from: string, to: string) => boolean
}

export interface SimulatedNode {
  peer: string
  machine: MembershipMachine
  events: (MembershipEvent & { at: number })[]
  up: boolean
  /** Incremented by each crash, which cancels the events of the previous incarnation. */
  life: number
  bootstrap: string[]
  /** ms that this node's wall clock is ahead. */
  skew: number
  framesSent: number
  bytesSent: number
  /** The node's event loop is stalled until this network time, in ms. */
  stalledUntil: number
  /** When its tick timer fires. */
  timer: { due: number } | undefined
}

export class Network {
  readonly nodes = new Map<string, SimulatedNode>()
  readonly random: () => number
  readonly options: NetworkOptions
  /** A log of dials. */
  readonly dials: [from: string, target: string][] = []
  readonly membership: MembershipOptions
  readonly #events = new EventSchedule()
  readonly #connections = new Set<string>()
  /** Group of each node while there is a partition. */
  #groups: Map<string, number> | undefined
  readonly #cuts = new Set<string>()
  /** Latest arrival per direction: links keep the order. */
  readonly #arrivals = new Map<string, number>()

  constructor(options: NetworkOptions) {
    this.options = options
    this.random = seeded(options.seed)
    this.membership = withDefaults(options.membership)
  }

  start(
    peer: string,
    init: { bootstrap?: string[]; skew?: number; zone?: string; unlabelled?: true; joins?: true } = {}
  ): SimulatedNode {
    const former = this.nodes.get(peer)
    const skew = init.skew ?? former?.skew ?? 0
    const record: OverlayRecord = {
      peer,
      name: peer,
      region: init.unlabelled ? undefined : 'r',
      zone: init.unlabelled ? undefined : (init.zone ?? 'z'),
      addresses: [`/memory/${peer}`],
      incarnation: 1_000_000_000 + Math.floor(this.now) + skew,
      expires: 2_000_000_000 + Math.floor(this.now) + skew
    }
    const node: SimulatedNode = {
      peer,
      machine: new MembershipMachine(record, this.options.membership ?? {}, this.random),
      events: former?.events ?? [],
      up: true,
      life: (former?.life ?? 0) + 1,
      bootstrap: init.bootstrap ?? former?.bootstrap ?? [],
      skew,
      framesSent: 0,
      bytesSent: 0,
      stalledUntil: 0,
      timer: undefined
    }
    if (this.options.usesPings) node.machine.traffic = trafficUsedAt(() => Number.POSITIVE_INFINITY)
    if (!this.options.alignsTicks) node.machine.tickOrigin = this.now
    this.nodes.set(peer, node)
    if (init.joins) this.feed(node, { kind: 'plan', plan: { hasBootstrap: true, hasDiscovery: false, remembered: [] } })
    this.feed(node, { kind: 'record', signed: sign(record) })
    this.#tickLater(node, this.now)
    return node
  }

  crash(peer: string): void {
    const node = this.nodes.get(peer)!
    node.up = false
    for (const other of this.neighbours(peer)) {
      if (this.#isCut(peer, other)) continue
      this.#connections.delete(pair(peer, other))
      this.#later(this.nodes.get(other)!, () => this.#feedTo(other, { kind: 'disconnected', peer }))
    }
  }

  /** Sends a leave notice, and stops once it is acknowledged or after the driver's 500 ms. */
  leave(peer: string): void {
    this.#feedTo(peer, { kind: 'leave' })
    this.runUntil(() => this.nodes.get(peer)!.machine.announced.hasLeft, 500, 10)
    this.crash(peer)
  }

  /** Partitions the peers into groups. Unlisted peers are isolated. */
  partition(...groups: string[][]): void {
    this.#groups = new Map()
    groups.forEach((group, i) => {
      for (const peer of group) this.#groups!.set(peer, i)
    })
  }

  heal(): void {
    this.#groups = undefined
    this.#cuts.clear()
  }

  /** Silently drops what these two send each other. */
  cut(a: string, b: string): void {
    this.#cuts.add(pair(a, b))
  }

  get now(): number {
    return this.#events.now
  }

  run(ms: number): void {
    this.#events.run(ms)
  }

  /** Runs until the condition holds. Returns the elapsed ms, or undefined after `limit`. */
  runUntil(holds: () => boolean, limit: number, step = 100): number | undefined {
    const begun = this.now
    while (!holds()) {
      if (this.now - begun >= limit) return undefined
      this.run(step)
    }
    return this.now - begun
  }

  live(): SimulatedNode[] {
    return [...this.nodes.values()].filter((node) => node.up)
  }

  neighbours(peer: string): string[] {
    return [...this.nodes.keys()].filter((other) => this.#connections.has(pair(peer, other)))
  }

  /** Whether each live node's view has exactly the other live nodes and their entries. */
  converged(): boolean {
    const live = this.live()
    const truth = live.map((node) => node.machine)
    return live.every((node) => {
      const members = [...node.machine.members()]
      if (members.length !== live.length - 1) return false
      return truth.every((machine) => {
        if (machine === node.machine) return true
        const seen = node.machine.member(machine.self.peer)
        return (
          seen?.state === 'alive' &&
          seen.record.incarnation === machine.self.incarnation &&
          seen.version === machine.version
        )
      })
    })
  }

  set(peer: string, key: string, value: unknown): void {
    this.#feedTo(peer, { kind: 'set', key, value })
  }

  feed(node: SimulatedNode, input: MembershipInput): void {
    const effects: MembershipEffect[] = []
    node.machine.handle(input, this.now, effects)
    const { tickAt } = node.machine
    if (tickAt !== node.timer?.due && Number.isFinite(tickAt)) this.#tickLater(node, tickAt)
    for (const effect of effects) this.#perform(node, effect)
  }

  #feedTo(peer: string, input: MembershipInput): void {
    const node = this.nodes.get(peer)
    if (node?.up) this.feed(node, input)
  }

  #tickLater(node: SimulatedNode, due: number): void {
    const timer = (node.timer = { due })
    const fire = (): void => {
      if (!node.up || node.timer !== timer) return
      if (node.stalledUntil > this.now && this.now <= due) this.#events.at(node.stalledUntil, fire)
      else this.feed(node, { kind: 'tick', lag: this.now - due })
    }
    this.#events.at(Math.max(due, this.now), fire)
  }

  #perform(node: SimulatedNode, effect: MembershipEffect): void {
    switch (effect.kind) {
      case 'send':
        for (const to of effect.to) this.#send(node, to, effect.message)
        break
      case 'emit':
        node.events.push({ ...effect.event, at: this.now })
        break
      case 'flush':
        this.#events.at(this.now, () => node.up && this.feed(node, { kind: 'flush' }))
        break
      case 'sign':
        this.#sign(node, effect.incarnation)
        break
      case 'dial':
        this.#dial(node, effect.target)
        break
      case 'read-bootstrap':
        this.feed(node, { kind: 'bootstrap', addresses: node.bootstrap.map((peer) => `/memory/x/p2p/${peer}`) })
        break
      case 'hang-up':
        this.#hangUp(node.peer, effect.peer)
        break
    }
  }

  #sign(node: SimulatedNode, incarnation: number): void {
    const record = { ...node.machine.self, incarnation }
    this.#events.at(this.now, () => node.up && this.feed(node, { kind: 'record', signed: sign(record) }))
  }

  #send(node: SimulatedNode, to: string, message: OverlayMessage): void {
    const frame = encodeMessage(message)
    node.framesSent++
    node.bytesSent += frame.body.byteLength
    if (!this.#connections.has(pair(node.peer, to)) || this.random() < (this.options.loss ?? 0)) return
    const direction = `${node.peer}>${to}`
    // After a stall a few sockets are read before the timers fire, and the rest after them.
    const stall = (this.nodes.get(to)?.stalledUntil ?? 0) + (this.random() < 0.3 ? 0 : 1)
    const at = Math.max(this.now + this.#delay(), this.#arrivals.get(direction) ?? 0, stall)
    this.#arrivals.set(direction, at)
    const life = this.nodes.get(to)?.life
    this.#events.at(at, () => {
      if (this.#isCut(node.peer, to) || this.nodes.get(to)?.life !== life) return
      if (!this.#connections.has(pair(node.peer, to))) return
      this.#feedTo(to, { kind: 'receive', from: node.peer, message: decodeMessage(frame.kind, frame.body) })
    })
  }

  #dial(node: SimulatedNode, target: string): void {
    const peer = target.slice(target.lastIndexOf('/') + 1)
    this.dials.push([node.peer, target])
    const { dialTime, refuses } = this.options
    const finish = (): void => {
      const reachable =
        this.nodes.get(peer)?.up === true && !this.#isCut(node.peer, peer) && !refuses?.(node.peer, peer)
      if (reachable) this.connect(node.peer, peer)
      this.feed(node, { kind: 'dialled', target, reached: reachable ? peer : undefined })
    }
    this.#later(node, finish, dialTime?.(node.peer, peer))
  }

  connect(a: string, b: string): void {
    const setup = this.#connections.has(pair(a, b)) ? 0 : (this.options.setupTime?.(a, b) ?? 0)
    if (setup > 0) for (const direction of [`${a}>${b}`, `${b}>${a}`]) this.#arrivals.set(direction, this.now + setup)
    // A dial that meets a half-open connection replaces it.
    this.#connections.add(pair(a, b))
    this.#feedTo(a, { kind: 'connected', peer: b })
    this.#feedTo(b, { kind: 'connected', peer: a })
  }

  #hangUp(a: string, b: string): void {
    this.#connections.delete(pair(a, b))
    this.#later(this.nodes.get(a)!, () => this.#feedTo(a, { kind: 'disconnected', peer: b }))
    if (!this.#isCut(a, b)) this.#later(this.nodes.get(b)!, () => this.#feedTo(b, { kind: 'disconnected', peer: a }))
    else {
      // The other end stays half-open until it detects the failure, but the connection is already removed.
      this.#events.at(this.now + this.membership.failureTimeout, () =>
        this.#feedTo(b, { kind: 'disconnected', peer: a })
      )
    }
  }

  #later(node: SimulatedNode, run: () => void, wait = 0): void {
    const { life } = node
    this.#events.at(this.now + wait + this.#delay(), () => node.up && node.life === life && run())
  }

  #delay(): number {
    const [least, most] = this.options.delay ?? [1, 20]
    return least + this.random() * (most - least)
  }

  #isCut(a: string, b: string): boolean {
    if (this.#cuts.has(pair(a, b))) return true
    return this.#groups !== undefined && this.#groups.get(a) !== this.#groups.get(b)
  }
}

/** Links on which every frame arrives at once. */
export function trafficUsedAt(usedAt: Traffic['usedAt']): Traffic {
  const no = () => false
  return {
    isSending: no,
    isReceiving: no,
    isTransferring: no,
    isCrowded: false,
    receivedFrom: () => 0,
    movedAt: () => -Infinity,
    usedAt
  }
}

function pair(a: string, b: string): string {
  return a < b ? `${a}|${b}` : `${b}|${a}`
}

/** The pure machine does not verify signatures, so any value works. */
export function sign(record: OverlayRecord): { record: OverlayRecord; blob: Uint8Array } {
  return { record, blob: encodeSignedRecord(encodeRecord(record), new Uint8Array(64)) }
}
