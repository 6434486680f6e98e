/**
 * Checks deliveries against the full happened-before relation (Lamport, 1978). A message enters its sender's history at
 * `place`. When a node restarts or considers another gone, the checker drops the dependencies between them, and those
 * known only through them, because the mesh does not guarantee these.
 */

import type { Node } from '../../../src/node/node.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import type { SimulationRun } from '../simulation-run.ts'
import { type Delivery, DeliveryChecker, type TrackedMessage } from './delivery-checker.ts'

/** How a message reached the application. Arrival order is observable only within one path. */
export type DeliveryPath = 'handler' | 'subscription' | 'inbox'

/** One incarnation of a node: its causal history, its received messages and the peers that it considers gone. */
interface Incarnation {
  readonly past: Set<Delivery>
  readonly heard: Map<number, { at: number; path: DeliveryPath }>
  readonly gone: Set<number>
}

export class CausalChecker {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #deliveries: DeliveryChecker
  readonly #trackedMessages: TrackedMessage[] = []
  readonly #incarnations = new Map<Node, Incarnation>()
  readonly #indexes = new Map<string, number>()
  /** Deliveries that later messages no longer have to wait for. */
  readonly #void = new Set<Delivery>()
  /** Out-of-order deliveries. Each is a violation unless its node reports the sender gone at the same instant. */
  #suspects: { here: Delivery; at: number; details: Record<string, unknown> }[] = []
  readonly #calm: boolean

  /** `calm` means that no faults are injected, so no causal gap is allowed. */
  constructor(sim: SimulationRun, mesh: Mesh, calm: boolean) {
    this.#sim = sim
    this.#mesh = mesh
    this.#calm = calm
    this.#deliveries = new DeliveryChecker(mesh.nodes.length, this.#trackedMessages)
  }

  get sentCount(): number {
    return this.#trackedMessages.length
  }

  /** Tracks a node's membership and causal gap events. */
  follow(node: Node): void {
    const i = this.#mesh.nodes.indexOf(node)
    this.#indexes.set(node.peerId.toString(), i)
    void (async () => {
      for await (const event of node.events()) {
        if (event.kind === 'causal-gap') {
          this.#sim.must(!this.#calm, 'without faults there is no gap', { node: node.name, event })
          // A late broadcast skips nothing, so it excuses nothing.
          if (event.reason !== 'late') this.#unawaited(this.#indexes.get(event.producer), i)
        } else if (event.kind === 'peer-left') this.#left(node, i, this.#indexes.get(event.peer))
        else if (event.kind === 'peer-joined') this.#lifeOf(node).gone.delete(this.#indexes.get(event.peer) ?? -1)
      }
    })().catch(() => {})
  }

  /** A node is about to send a message. Returns its number. */
  say(node: Node, to: number | undefined): number {
    this.checkInvariants(this.#mesh.now)
    const id = this.#trackedMessages.length
    const by = this.#mesh.nodes.indexOf(node)
    const tracked = { id, node, by, to, past: new Set(this.#lifeOf(node).past), placed: false }
    this.#trackedMessages.push(tracked)
    this.#unpromised(tracked)
    return id
  }

  /** Adds a message to its sender's history, so that later messages depend on it. */
  placed(id: number): void {
    const tracked = this.#trackedMessages[id]!
    if (tracked.placed) return
    tracked.placed = true
    this.#learn(this.#lifeOf(tracked.node), this.#deliveries.of(tracked))
  }

  /** Records a delivery and checks that no causal successor arrived before it. */
  hear(node: Node, id: number, path: DeliveryPath): void {
    const life = this.#lifeOf(node)
    const { heard } = life
    // Ignore duplicates.
    if (heard.has(id)) return
    const tracked = this.#trackedMessages[id]!
    const here = this.#deliveries.at(id, this.#mesh.nodes.indexOf(node))
    const at = this.#mesh.now
    this.checkInvariants(at)
    const followers = [...heard].filter(([later, end]) => {
      const sameMoment = end.at === at && end.path !== path
      return !sameMoment && this.#trackedMessages[later]!.past.has(here)
    })
    heard.set(id, { at, path })
    this.#learn(life, tracked.past)
    this.#learn(life, this.#deliveries.of(tracked))
    if (followers.length === 0) return
    const after = followers.map(([later]) => ({ message: later, from: this.#trackedMessages[later]!.node.name }))
    const details = { node: node.name, message: id, from: tracked.node.name, to: tracked.to ?? 'all', after }
    this.#suspects.push({ here, at, details })
  }

  /** Checks the out-of-order deliveries that happened before the given time. */
  checkInvariants(before = Number.POSITIVE_INFINITY): void {
    if (this.#suspects.length === 0) return
    const due = this.#suspects.filter(({ at }) => at < before)
    this.#suspects = this.#suspects.filter(({ at }) => at >= before)
    for (const { here, details } of due) {
      this.#sim.must(this.#void.has(here), 'no message is delivered before its dependencies', details)
    }
  }

  /** Returns the messages that were sent to a node but not received. */
  missing(i: number): number[] {
    const { heard } = this.#lifeOf(this.#mesh.nodes[i]!)
    return this.#trackedMessages
      .filter(({ id, to }) => (to === undefined || to === i) && !heard.has(id))
      .map(({ id }) => id)
  }

  /** Records a crash, which cancels dependencies on messages from and to the node. */
  died(i: number): void {
    for (const { by, to } of this.#trackedMessages) {
      if (by === i) for (let receiver = 0; receiver < this.#mesh.nodes.length; receiver++) this.#unawaited(i, receiver)
      else if (to === undefined || to === i) this.#unawaited(by, i)
    }
  }

  /** Records that a node considers a peer gone. */
  #left(node: Node, i: number, other: number | undefined): void {
    if (other === undefined) return
    const life = this.#lifeOf(node)
    life.gone.add(other)
    this.#unawaited(i, other)
    this.#unawaited(other, i)
    this.#deliveries.forget(life.past, other)
    // Messages that are not yet ordered lose these dependencies too.
    for (const tracked of this.#trackedMessages) {
      if (tracked.node === node && !tracked.placed) this.#deliveries.forget(tracked.past, other)
    }
  }

  /** Exempts a message and its dependencies at receivers that consider its sender gone. */
  #unpromised({ id, by, past }: TrackedMessage): void {
    for (const [at, node] of this.#mesh.nodes.entries()) {
      if (!this.#lifeOf(node).gone.has(by)) continue
      this.#void.add(this.#deliveries.at(id, at))
      for (const before of past) if (this.#deliveries.receiver(before) === at) this.#void.add(before)
    }
  }

  /** Exempts all messages sent so far by node `by` to node `at`, and their dependencies there. */
  #unawaited(by: number | undefined, at: number): void {
    for (const tracked of this.#trackedMessages) {
      if (tracked.by !== by || (tracked.to !== undefined && tracked.to !== at)) continue
      this.#void.add(this.#deliveries.at(tracked.id, at))
      for (const before of tracked.past) if (this.#deliveries.receiver(before) === at) this.#void.add(before)
    }
  }

  #learn({ past, gone }: Incarnation, deliveries: Iterable<Delivery>): void {
    for (const delivery of deliveries) past.add(delivery)
    for (const other of gone) this.#deliveries.forget(past, other)
  }

  #lifeOf(node: Node): Incarnation {
    let life = this.#incarnations.get(node)
    if (life === undefined) {
      life = { past: new Set(), heard: new Map(), gone: new Set() }
      this.#incarnations.set(node, life)
    }
    return life
  }
}
