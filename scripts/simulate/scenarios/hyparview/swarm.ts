/** Simulates thousands of nodes that run only the HyParView and Plumtree state machines, in whole virtual ms. */

import type { Announcement } from '../../../../protocols/plumtree/messages.ts'
import { HyParView } from '../../../../src/overlay/core/hyparview/hyparview.ts'
import type { HyParViewOptions } from '../../../../src/overlay/core/hyparview/options.ts'
import type { PlumtreeOptions } from '../../../../src/overlay/core/plumtree/options.ts'
import { Plumtree, type PlumtreeEffect, type PlumtreeInput } from '../../../../src/overlay/core/plumtree/plumtree.ts'
import {
  TICK_MS,
  type TopologyEffect,
  type TopologyInput,
  type TopologyMember
} from '../../../../src/overlay/core/topology.ts'
import type { SeededRandom } from '../../seeded-random.ts'
import type { Broadcasts } from './broadcasts.ts'

/** Maximum one-way latency in ms. It is constant for each pair, which preserves message order. */
const LONGEST = 40
/** Maximum time to detect a dead neighbour by a reset or failed ping, in ms. */
const NOTICE = 1_000
/** Maximum scheduling delay in ms. */
const HORIZON = 2 ** 14

export interface SwarmOptions {
  overlay?: Partial<HyParViewOptions>
  tree?: Partial<PlumtreeOptions>
  /** Gives all links equal latency, as in the papers, so that trees have minimal depth. Default false. */
  even?: boolean
  /** Gives nodes a membership view, as in production but not in the papers. Default false. */
  view?: boolean
}

/** Maximum members that the view reports per tick. A sample is sufficient. */
const MAX_REPORTED = 16

export interface SwarmNode {
  readonly id: string
  readonly index: number
  readonly overlay: HyParView
  readonly tree: Plumtree<string>
  /** The time of the next Plumtree timer, in ms. */
  wakesAt: number
  up: boolean
}

export class Swarm {
  readonly nodes: SwarmNode[] = []
  readonly #byId = new Map<string, SwarmNode>()
  readonly #chance: SeededRandom
  readonly #broadcasts: Broadcasts
  readonly #options: SwarmOptions
  readonly #events: ((() => void)[] | undefined)[] = new Array(HORIZON)
  #groups: ((node: SwarmNode) => number) | undefined
  now = 0
  /** Number of overlay messages, excluding broadcasts. */
  messages = 0

  constructor(chance: SeededRandom, broadcasts: Broadcasts, options: SwarmOptions = {}) {
    this.#chance = chance
    this.#broadcasts = broadcasts
    this.#options = options
  }

  get live(): SwarmNode[] {
    return this.nodes.filter((node) => node.up)
  }

  start(contact?: SwarmNode): SwarmNode {
    const index = this.nodes.length
    const random = (): number => this.#chance.between(0, 1)
    const node: SwarmNode = {
      id: `n${index}`,
      index,
      overlay: new HyParView(`n${index}`, this.#options.overlay ?? {}, random),
      tree: new Plumtree(this.#options.tree),
      wakesAt: Number.POSITIVE_INFINITY,
      up: true
    }
    this.nodes.push(node)
    this.#byId.set(node.id, node)
    if (contact !== undefined) this.tell(node, { kind: 'join', contact: contact.id })
    this.#after(1 + this.#chance.below(TICK_MS), () => this.#tick(node))
    return node
  }

  leave(node: SwarmNode): void {
    this.tell(node, { kind: 'leave' })
    node.up = false
  }

  /** Crashes the nodes at once. Their neighbours notice within a second. */
  crash(doomed: readonly SwarmNode[]): void {
    for (const node of doomed) node.up = false
    for (const node of doomed) {
      for (const peer of node.overlay.neighbours) this.#miss(this.#byId.get(peer)!, node)
    }
  }

  /** Partitions the network and closes connections between groups. */
  partition(groups: (node: SwarmNode) => number): void {
    this.#groups = groups
    for (const node of this.live) {
      for (const peer of node.overlay.neighbours) {
        if (!this.#reaches(node, this.#byId.get(peer)!)) this.#miss(node, this.#byId.get(peer)!)
      }
    }
  }

  /** Ends the partition and tells each node about a peer on the other side, as membership would. */
  heal(): void {
    const groups = this.#groups
    this.#groups = undefined
    const { live } = this
    for (const node of live) {
      const others = live.filter((other) => groups?.(other) !== groups?.(node))
      if (others.length === 0) return
      const beyond = this.#chance.pick(others)
      this.#after(this.#chance.below(10 * NOTICE), () => this.tell(node, { kind: 'reunited', peer: beyond.id }))
    }
  }

  publish(node: SwarmNode, id: string): void {
    this.broadcast(node, { kind: 'publish', id, payload: id })
  }

  run(ms: number): void {
    const end = this.now + ms
    while (this.now < end) {
      this.now++
      const at = this.now % HORIZON
      const due = this.#events[at]
      if (due === undefined) continue
      // An event may schedule another for the same instant.
      for (const run of due) run()
      this.#events[at] = undefined
    }
  }

  tell(node: SwarmNode, input: TopologyInput): void {
    if (!node.up) return
    const effects: TopologyEffect[] = []
    node.overlay.handle(input, this.now, effects)
    for (const effect of effects) {
      if (effect.kind !== 'send') {
        this.broadcast(node, effect)
        continue
      }
      this.messages++
      this.#deliver(node, effect.to, (to) => {
        this.tell(to, { kind: 'receive', from: node.id, message: effect.message })
      })
    }
  }

  broadcast(node: SwarmNode, input: PlumtreeInput<string>): void {
    if (!node.up) return
    const effects: PlumtreeEffect<string>[] = []
    node.tree.handle(input, this.now, effects)
    for (const effect of effects) this.#perform(node, effect)
    this.#wake(node, Math.ceil(node.tree.due))
  }

  #wake(node: SwarmNode, at: number): void {
    if (at >= node.wakesAt) return
    node.wakesAt = at
    this.#after(at - this.now, () => {
      if (node.wakesAt !== at) return
      node.wakesAt = Number.POSITIVE_INFINITY
      this.broadcast(node, { kind: 'wake' })
    })
  }

  #perform(node: SwarmNode, effect: PlumtreeEffect<string>): void {
    const from = node.id
    switch (effect.kind) {
      case 'push': {
        const { id, hops, payload } = effect
        this.#broadcasts.pushed(id, effect.to.length)
        for (const to of effect.to) this.#pass(node, to, { kind: 'gossip', from, id, hops, payload })
        break
      }
      case 'announce':
        this.#broadcasts.announced(effect.to.length)
        for (const to of effect.to) this.#pass(node, to, { kind: 'have', from, items: effect.items as Announcement[] })
        break
      case 'graft':
        this.#broadcasts.grafts++
        this.#pass(node, effect.to, { kind: 'graft', from, id: effect.id })
        break
      case 'prune':
        this.#pass(node, effect.to, { kind: 'prune', from })
        break
      case 'deliver':
        this.#broadcasts.delivered(effect.id, node.index, effect.hops, this.now)
        break
    }
  }

  #pass(from: SwarmNode, to: string, input: PlumtreeInput<string>): void {
    this.#deliver(from, to, (node) => this.broadcast(node, input))
  }

  /** Delivers a message, or notifies the sender if the target is unreachable. */
  #deliver(from: SwarmNode, id: string, arrive: (to: SwarmNode) => void): void {
    const to = this.#byId.get(id)!
    const way = this.#options.even === true ? LONGEST / 2 : latencyBetween(from.index, to.index)
    this.#after(way, () => {
      if (to.up && this.#reaches(from, to)) arrive(to)
      else this.#after(way, () => this.tell(from, { kind: 'unreachable', peer: id }))
    })
  }

  #miss(node: SwarmNode, gone: SwarmNode): void {
    this.#after(1 + this.#chance.below(NOTICE), () => this.tell(node, { kind: 'unreachable', peer: gone.id }))
  }

  #reaches(a: SwarmNode, b: SwarmNode): boolean {
    return this.#groups === undefined || this.#groups(a) === this.#groups(b)
  }

  /** As in the real driver, a node without neighbours rejoins through a known peer. */
  #tick(node: SwarmNode): void {
    if (!node.up) return
    if (this.#options.view === true) this.tell(node, { kind: 'members', members: this.#members() })
    this.tell(node, { kind: 'tick' })
    if (node.overlay.neighbours[Symbol.iterator]().next().done === true && this.nodes.length > 1) {
      this.tell(node, { kind: 'join', contact: this.#chance.pick(this.nodes).id })
    }
    this.#after(TICK_MS, () => this.#tick(node))
  }

  #members(): TopologyMember[] {
    const some = new Set(Array.from({ length: MAX_REPORTED }, () => this.#chance.pick(this.nodes)))
    return [...some].filter(({ up }) => up).map(({ id, index }) => ({ peer: id, incarnation: index, server: false }))
  }

  #after(ms: number, run: () => void): void {
    const at = (this.now + Math.min(HORIZON - 1, Math.max(1, ms))) % HORIZON
    const events = this.#events[at]
    if (events === undefined) this.#events[at] = [run]
    else events.push(run)
  }
}

function latencyBetween(a: number, b: number): number {
  const pair = Math.imul(Math.min(a, b) + 1, 0x9e3779b1) ^ Math.imul(Math.max(a, b) + 1, 0x85ebca6b)
  return 1 + ((pair >>> 8) % LONGEST)
}
