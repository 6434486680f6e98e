import { DeadlineHeap, type Due } from '../../../src/base/core/collections/deadline-heap.ts'
import type { RateDefinition } from '../../../src/base/core/flow/token-bucket.ts'
import { LeaseBucket } from '../../../src/rate-limits/core/lease-bucket.ts'
import type { LeaseEffect, LeaseInput, Participation } from '../../../src/rate-limits/core/lease-types.ts'

export interface Node {
  peer: string
  machine: LeaseBucket
  /** The offset and drift of its monotonic clock. */
  offset: number
  drift: number
  life: number
  up: boolean
  leaving: boolean
  settled: boolean
  announced: Pick<Participation, 'reserved'>
  /** The peers that it considers alive. */
  view: Set<string>
  /** The time on its own clock for which a tick is scheduled. */
  timerAt: number | undefined
}

export interface Ended {
  at: number
  peer: string
  key: string
  tokens: number
  granted: boolean
}

export const DRIFT = 0.001

/** Simulates nodes that share a limit under delay, loss, partitions and clock drift. Times are in ms. */
export class LeaseWorld {
  now = 0
  readonly nodes: Node[] = []
  readonly ended: Ended[] = []
  full = 0
  /** The crashes that took the last copy of the buckets on their side of a partition. */
  resets = 0
  readonly #random: () => number
  readonly #definition: RateDefinition
  readonly #events = new DeadlineHeap<Due & { run: () => void }>()
  readonly #requests = new Map<number, { key: string; tokens: number }>()
  readonly #parted = new Map<string, number>()
  /** When the latest frame of each link arrives. Links keep their frames in order. */
  readonly #arrivals = new Map<string, number>()
  #ticket = 0
  loss = 0
  /** The fraction of frames that stall their link. */
  late = 0.002
  /** The failure detection time in ms. */
  detection = 8_000

  constructor(random: () => number, definition: RateDefinition, count: number) {
    this.#random = random
    this.#definition = definition
    for (let i = 0; i < count; i++) this.nodes.push(this.#born(`node-${i}`, 1))
    for (const node of this.nodes) for (const other of this.nodes) if (other !== node) this.#meet(node, other, 400)
    for (const node of this.nodes) this.after(this.between(500, 800), () => this.#settle(node, 1))
  }

  between(least: number, most: number): number {
    return least + this.#random() * (most - least)
  }

  below(bound: number): number {
    return Math.floor(this.#random() * bound)
  }

  after(ms: number, run: () => void): void {
    this.#events.add({ at: this.now + ms, slot: -1, run })
  }

  run(until: number): void {
    for (let next = this.#events.take(until); next !== undefined; next = this.#events.take(until)) {
      this.now = next.at
      next.run()
    }
    this.now = until
  }

  acquire(node: Node, key: string, tokens: number, wait: boolean): number {
    const ticket = ++this.#ticket
    this.#requests.set(ticket, { key, tokens })
    this.#handle(node, { kind: 'acquire', ticket, key, tokens, wait })
    return ticket
  }

  cancel(node: Node, ticket: number): void {
    const { key } = this.#requests.get(ticket)!
    this.#handle(node, { kind: 'cancel', ticket, key })
  }

  /** Partitions the nodes. Each detects it after its own delay. */
  part(groups: ReadonlyMap<string, number>): void {
    this.#parted.clear()
    for (const [peer, group] of groups) this.#parted.set(peer, group)
    for (const node of this.nodes) {
      for (const other of this.nodes) {
        if (other === node || this.#hears(node, other)) continue
        this.after(this.between(0, this.detection), () => {
          if (!this.#hears(node, other)) this.#lose(node, other.peer, false)
        })
      }
    }
  }

  heal(): void {
    this.#parted.clear()
    for (const node of this.nodes) for (const other of this.nodes) if (other !== node) this.#meet(node, other, 2_000)
  }

  /** Crashes a node. */
  crash(node: Node): void {
    if (!this.nodes.some((other) => other !== node && this.#hears(node, other) && other.machine.isReady)) this.resets++
    node.up = false
    for (const other of this.nodes) {
      if (other !== node)
        this.after(this.between(0, this.detection), () => !node.up && this.#lose(other, node.peer, false))
    }
  }

  /** Leaves gracefully, once the node has handed its buckets over. */
  leave(node: Node): void {
    node.leaving = true
    this.#handle(node, { kind: 'leave' })
  }

  #left(node: Node): void {
    node.up = false
    for (const other of this.nodes) {
      if (other !== node) this.after(this.between(0, 500), () => !node.up && this.#lose(other, node.peer, true))
    }
  }

  restart(node: Node): void {
    Object.assign(node, this.#born(node.peer, Math.max(node.life + 1, Math.floor(this.now))))
    const { life } = node
    for (const other of this.nodes) {
      if (other === node || !this.#hears(node, other)) continue
      this.#meet(node, other, 400)
      this.#meet(other, node, 400)
    }
    this.after(500, () => this.#settle(node, life))
  }

  #born(peer: string, life: number): Node {
    const offset = Math.floor(this.between(0, 1e9))
    const drift = this.between(-DRIFT, DRIFT)
    const options = { self: peer, life, id: 'limit', definition: this.#definition }
    const machine = new LeaseBucket(
      { ...options, keys: 100, waiting: 1_000, waitingPerKey: 1_000, forgetAfter: 600_000, wallTime: () => this.now },
      offset + this.now * (1 + drift)
    )
    return {
      peer,
      machine,
      offset,
      drift,
      life,
      up: true,
      settled: false,
      leaving: false,
      announced: {},
      view: new Set(),
      timerAt: undefined
    }
  }

  #hears(a: Node, b: Node): boolean {
    return a.up && b.up && this.#parted.get(a.peer) === this.#parted.get(b.peer)
  }

  #meet(node: Node, other: Node, within: number): void {
    this.after(this.between(0, within), () => {
      if (!this.#hears(node, other)) return
      node.view.add(other.peer)
      this.#handle(node, { kind: 'sharer', peer: other.peer, life: other.life, since: other.life, ...other.announced })
    })
  }

  #lose(node: Node, peer: string, left: boolean): void {
    if (!node.view.delete(peer)) return
    this.#handle(node, { kind: 'gone', peer, left })
  }

  #settle(node: Node, life: number): void {
    if (!node.up || node.life !== life) return
    node.settled = true
    this.#handle(node, { kind: 'settle' })
  }

  #handle(node: Node, input: LeaseInput): void {
    if (!node.up) return
    const effects: LeaseEffect[] = []
    const { machine, life } = node
    machine.handle(input, node.offset + this.now * (1 + node.drift), effects)
    for (const effect of effects) this.#apply(node, effect)
    if (node.leaving && machine.isHandedOver) this.#left(node)
    const { wakeAt } = machine
    if (wakeAt === Number.POSITIVE_INFINITY || wakeAt === node.timerAt) return
    node.timerAt = wakeAt
    const at = (wakeAt - node.offset) / (1 + node.drift)
    this.after(Math.max(0.01, at - this.now), () => {
      if (node.timerAt === wakeAt) node.timerAt = undefined
      const due = node.life === life && machine.wakeAt <= node.offset + this.now * (1 + node.drift)
      if (due) this.#handle(node, { kind: 'tick' })
    })
  }

  #apply(node: Node, effect: LeaseEffect): void {
    if (effect.kind === 'full') this.full++
    if (effect.kind === 'announce') {
      node.announced = { reserved: effect.reserved }
      for (const other of this.nodes) if (other.view.has(node.peer)) this.#meet(other, node, 100)
    }
    if (effect.kind === 'end') {
      const { key, tokens } = this.#requests.get(effect.ticket)!
      this.ended.push({ at: this.now, peer: node.peer, key, tokens, granted: effect.granted })
    }
    if (effect.kind !== 'send' || this.#random() < this.loss) return
    const to = this.nodes.find(({ peer }) => peer === effect.to)!
    const delay = this.#random() < this.late ? this.between(0, 6_000) : this.between(0.1, 60)
    const { life } = to
    const link = `${node.peer} ${to.peer}`
    const at = Math.max(this.now + delay, (this.#arrivals.get(link) ?? 0) + 1e-3)
    this.#arrivals.set(link, at)
    this.after(at - this.now, () => {
      if (this.#hears(node, to) && to.life === life) {
        this.#handle(to, { kind: 'message', from: node.peer, message: effect.message })
      }
    })
  }
}

/** The largest excess over `rate` (per second) in any time window. */
export function excess(ended: readonly Ended[], key: string, rate: number): number {
  let level = 0
  let most = 0
  let last = 0
  for (const { at, tokens, granted, key: own } of ended) {
    if (!granted || own !== key) continue
    level = Math.max(0, level - ((at - last) * rate) / 1_000) + tokens
    last = at
    most = Math.max(most, level)
  }
  return most
}
