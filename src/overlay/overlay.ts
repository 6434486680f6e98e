/** Runs a node's overlay: decides which connections it keeps and which protocol carries its broadcasts. */

import { NEED_KEY } from '../../protocols/directory/constants.ts'
import { OVERLAY_KEY } from '../../protocols/hyparview/constants.ts'
import type { Choice } from '../base/core/choice.ts'
import { BoundedSet, MAX_TRACKED_PEERS } from '../base/core/collections/bounded-map.ts'
import type { Timer } from '../base/ports.ts'
import type { MembershipEvent } from '../membership/core/types.ts'
import { OverlayBroadcast } from './broadcast.ts'
import { ConnectionPruner } from './connection-pruner.ts'
import { Attachments } from './core/attachments.ts'
import { OverlayChoice } from './core/choice.ts'
import { attachToServers } from './core/client-server.ts'
import { HyParView } from './core/hyparview/hyparview.ts'
import { HYPARVIEW_FANOUT, type OverlayOptions, type OverlayType } from './core/options.ts'
import { TICK_MS, type Topology, type TopologyMember } from './core/topology.ts'
import { attachToTree } from './core/tree.ts'
import { Census, overlayOf } from './member-overlay.ts'
import { NeighbourManager } from './neighbour-manager.ts'
import { PlumtreeBroadcast } from './plumtree.ts'
import type { OverlayComponents } from './types.ts'

/** Time allowed for all nodes to follow an overlay change. Broadcasts use both protocols meanwhile. */
const SETTLE_MS = 10_000
/** The time in which the connected peers usually make the same change. */
const FOLLOW_MS = 2_000
/** Dead peers remembered, so that a healed partition can be told from a new member. */
const MAX_GONE = MAX_TRACKED_PEERS
/** About one active view. */
const MAX_FORMER_NEIGHBOURS = 8

export class OverlayDriver {
  readonly broadcast: OverlayBroadcast
  readonly #components: OverlayComponents
  readonly #plumtree: PlumtreeBroadcast
  readonly #neighbours: NeighbourManager
  readonly #pruner: ConnectionPruner
  readonly #gone = new BoundedSet<string>(MAX_GONE)
  readonly #formerNeighbours = new BoundedSet<string>(MAX_FORMER_NEIGHBOURS)
  /** The peer and overlay pairs already reported by `overlay-mixed`. */
  readonly #mixed = new Set<string>()
  #options: 'auto' | OverlayOptions
  #choice: OverlayChoice
  #present: OverlayOptions = { type: 'full-mesh' }
  /** When the overlay last changed, and when a peer with a different one was last seen, in monotonic ms. */
  #changedAt = Number.NEGATIVE_INFINITY
  #mixedAt = Number.NEGATIVE_INFINITY
  /** Until this monotonic time, the node waits for links over its existing connections. */
  #joinAt = Number.NEGATIVE_INFINITY
  #census = new Census([])
  /** The live members and this node. Dropped when one of them changes. */
  #listed: TopologyMember[] | undefined
  #announced = ''
  #begun = false
  #reviewing = false
  #unsubscribe: () => void = () => {}
  #timer: Timer | undefined

  constructor(components: OverlayComponents) {
    const { membership, clock, broadcast, options, fullMesh } = components
    this.#components = components
    this.#options = options
    this.#choice = new OverlayChoice(fullMesh)
    this.#plumtree = new PlumtreeBroadcast(components)
    this.broadcast = new OverlayBroadcast(broadcast, this.#plumtree, clock)
    // Gossipsub forwards only around a closed connection, so a half-open one must be found as quickly as for a call.
    membership.allUsedAt = () => this.broadcast.gossipedAt
    this.#neighbours = new NeighbourManager({
      ...components,
      addressesOf: (peer) => membership.member(peer)?.record.addresses,
      up: (peer) => this.#plumtree.neighbourUp(peer, this.#fanout),
      down: (peer) => {
        this.#formerNeighbours.add(peer)
        this.#plumtree.neighbourDown(peer)
      },
      parting: (peer, parting) => membership.parting(peer, parting)
    })
    this.#pruner = new ConnectionPruner({ ...components, neighbours: this.#neighbours })
  }

  get type(): OverlayType {
    return this.#present.type
  }

  explain(): Choice<OverlayType> {
    const { membership } = this.#components
    if (this.#options === 'auto') {
      return this.#choice.explain(membership.crowded ? Number.POSITIVE_INFINITY : this.#census.size.nodes)
    }
    return { chosen: this.type, reason: 'set by the overlay option' }
  }

  /** The peers that broadcasts are sent through. In a full mesh, all connected peers. */
  get neighbours(): string[] {
    return this.type === 'full-mesh' ? this.#components.host.connected() : this.#neighbours.peers
  }

  /** Call this before membership starts, so that the overlay governs the first connections. */
  start(): void {
    this.#unsubscribe = this.#components.membership.subscribe((event) => this.#onMembership(event))
    this.#census = new Census(this.#components.membership.members())
    this.#listed = undefined
    this.#tick()
    this.#begun = true
  }

  stop(): void {
    this.#unsubscribe()
    this.#timer?.cancel()
    this.#timer = undefined
    this.#neighbours.use(undefined)
    this.#plumtree.stop()
  }

  /** Switches the overlay. Connections in use stay open, and no message in flight is lost. */
  use(options: 'auto' | OverlayOptions): void {
    if (this.#options !== 'auto' && options === 'auto') this.#choice = new OverlayChoice(this.#components.fullMesh)
    this.#options = options
    this.#review()
  }

  /** Asks a member to become a neighbour, because this node and its neighbours may form an island. */
  reunite(peer: string): void {
    const member = this.#components.membership.member(peer)
    if (member !== undefined && overlayOf(member)?.type === this.type)
      this.#neighbours.handle({ kind: 'reunited', peer })
  }

  disconnected(peer: string): void {
    this.#pruner.disconnected(peer)
    this.#neighbours.handle({ kind: 'unreachable', peer })
  }

  get #fanout(): number {
    const present = this.#present
    return present.type === 'hyparview' ? (present.fanout ?? HYPARVIEW_FANOUT) : Number.POSITIVE_INFINITY
  }

  #tick(lag = 0): void {
    const { clock, links } = this.#components
    const delay = clock.align?.(TICK_MS) ?? TICK_MS
    const due = clock.monotonic() + delay
    this.#timer = clock.after(delay, () => this.#tick(Math.max(0, clock.monotonic() - due)))
    this.#review()
    if (!this.#neighbours.active) return
    this.#neighbours.handle({ kind: 'members', members: this.#members() })
    if (this.#neighbours.peers.length === 0 && this.#components.clock.monotonic() >= this.#joinAt) this.#join()
    this.#neighbours.handle({ kind: 'tick', lag })
    // Each side of a partition replaces its lost neighbours, so nothing else would dial them soon after it has healed.
    for (const peer of this.#formerNeighbours) links.reconnections.hasten(peer)
    if (this.type !== 'full-mesh') this.#pruner.review()
  }

  /** Joins through a random connected peer. */
  #join(): void {
    const { host, rng } = this.#components
    const connected = host.connected()
    const contact = connected[Math.floor(rng.random() * connected.length)]
    if (contact !== undefined) this.#neighbours.handle({ kind: 'join', contact })
  }

  #members(): TopologyMember[] {
    const { peer, incarnation } = this.#components.membership.self
    const listed = (this.#listed ??= [{ peer, incarnation, server: false }, ...this.#census.members.values()])
    listed[0] = { peer, incarnation, server: this.#serves }
    return listed
  }

  get #serves(): boolean {
    return this.#present.type === 'client-server' && this.#present.server === true
  }

  /** Reviews at the end of this event-loop iteration. By the next tick, a new node would have dialled every member. */
  #reviewSoon(): void {
    if (this.#reviewing) return
    this.#reviewing = true
    this.#components.clock.endOfIteration(() => {
      this.#reviewing = false
      if (this.#timer !== undefined) this.#review()
    })
  }

  /** Re-evaluates the overlay type, announces it and selects the broadcast protocols. */
  #review(): void {
    const { membership, clock, emit } = this.#components
    const now = clock.monotonic()
    const census = this.#census
    const size = membership.crowded ? { ...census.size, nodes: Number.POSITIVE_INFINITY } : census.size
    const wanted = this.#options === 'auto' ? { type: this.#choice.choose(size, now) } : this.#options
    if (wanted !== this.#present && !isSame(wanted, this.#present)) this.#change(wanted, now)
    for (const [overlay, peers] of census.peers) {
      if (overlay === this.type || peers.size === 0) continue
      this.#mixedAt = now
      // A crowded node cannot use a full mesh, so its difference is no mistake in the options.
      if (now - this.#changedAt < SETTLE_MS || membership.crowded) continue
      for (const peer of peers) {
        if (membership.member(peer)?.entries.has(NEED_KEY)) continue
        if (this.#mixed.has(`${peer} ${overlay}`) || this.#mixed.size > MAX_GONE) continue
        this.#mixed.add(`${peer} ${overlay}`)
        emit({ kind: 'overlay-mixed', peer, overlay, own: this.type })
      }
    }
    this.#announce(size.full + size.sparse > 0)
    this.#selectBackends(now)
  }

  #change(options: OverlayOptions, now: number): void {
    const { membership, emit } = this.#components
    const before = this.type
    this.#present = options
    // The initial overlay needs no transition period.
    if (this.#begun) this.#changedAt = now
    membership.sparse = options.type !== 'full-mesh'
    const topology = this.#topology(options)
    if (topology !== undefined) this.#neighbours.use(topology)
    if (before === 'full-mesh' && topology !== undefined) this.#reuseConnections(now)
    if (before !== options.type && this.#begun) emit({ kind: 'overlay-changed', overlay: options.type, before })
  }

  /** A node with a single connection has just started, and joins through it. */
  #reuseConnections(now: number): void {
    const peers = this.#components.host.connected()
    if (peers.length < 2 || this.#neighbours.peers.length > 0) return
    this.#joinAt = now + FOLLOW_MS
    this.#neighbours.handle({ kind: 'suggest', peers })
  }

  #topology(options: OverlayOptions): Topology | undefined {
    const { host, rng } = this.#components
    switch (options.type) {
      case 'full-mesh':
        return undefined
      case 'hyparview':
        return new HyParView(host.peer, options, () => rng.random())
      case 'tree':
        return new Attachments(attachToTree(host.peer, options))
      case 'client-server':
        return new Attachments(attachToServers(host.peer, options))
    }
  }

  /** A full mesh is the default, and is announced only once some node announces an overlay. */
  #announce(others: boolean): void {
    const { type } = this.#present
    const server = this.#serves
    const silent = type === 'full-mesh' && !others && this.#announced === ''
    const text = `${type} ${server}`
    if (silent || text === this.#announced) return
    this.#announced = text
    this.#components.membership.set(OVERLAY_KEY, server ? { type, server } : { type })
  }

  /**
   * Every node supports gossipsub, so it is also used while overlays differ, and received for longer still. After a
   * switch to a full mesh, the old overlay's links stay until the other nodes have followed.
   */
  #selectBackends(now: number): void {
    const sparse = this.type !== 'full-mesh'
    const since = now - Math.max(this.#changedAt, this.#mixedAt)
    if (!sparse && since >= SETTLE_MS && this.#neighbours.active) this.#neighbours.use(undefined)
    const gossipsub = !sparse || since < SETTLE_MS
    this.broadcast.use({ gossipsub, plumtree: this.#neighbours.active }, !sparse || since < 3 * SETTLE_MS)
    const { membership, host, broadcast } = this.#components
    const peers =
      sparse || membership.crowded ? undefined : Array.from(membership.members(), ({ record }) => record.peer)
    broadcast.setDirectPeers?.(peers?.every((peer) => host.isConnected(peer)) ? peers : undefined)
  }

  #onMembership(event: MembershipEvent): void {
    if (event.kind === 'member-suspect' || (event.kind === 'entry' && event.entry.key !== OVERLAY_KEY)) return
    this.#listed = undefined
    if (event.kind === 'member-down') this.#census.delete(event.member.record.peer)
    else this.#census.set(event.member)
    if (event.kind === 'member-down') {
      const { peer } = event.member.record
      // A full view may evict a neighbour that is still connected. If the overlay dropped it too, the neighbour would not
      // be told, and would miss broadcasts.
      if (event.reason === 'evicted' && this.#components.host.isConnected(peer)) return
      this.#neighbours.handle({ kind: 'unreachable', peer })
      if (event.reason !== 'dead') return
      this.#gone.add(peer)
    } else if (event.kind === 'member-up') {
      const { peer } = event.member.record
      if (this.#gone.delete(peer)) this.#neighbours.handle({ kind: 'reunited', peer })
    } else if (this.type === 'full-mesh') this.#reviewSoon()
  }
}

function isSame(a: OverlayOptions, b: OverlayOptions): boolean {
  return JSON.stringify(a) === JSON.stringify(b)
}
