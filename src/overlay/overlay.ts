import { OVERLAY_KEY } from '../../protocols/hyparview/constants.ts'
import type { Choice } from '../base/core/choice.ts'
import type { Timer } from '../base/ports.ts'
import type { MembershipEvent } from '../membership/core/types.ts'
import { OverlayBroadcast } from './broadcast.ts'
import { ConnectionPruner } from './connection-pruner.ts'
import { Attachments } from './core/attachments.ts'
import { OverlayChoice } from './core/choice.ts'
import { attachToServers } from './core/client-server.ts'
import { HyParView } from './core/hyparview/hyparview.ts'
import { HYPARVIEW_FANOUT, type OverlayOptions, type OverlayType } from './core/options.ts'
import { TICK, type Topology, type TopologyMember } from './core/topology.ts'
import { attachToTree } from './core/tree.ts'
import { overlayOf, toTopology } from './member-overlay.ts'
import { NeighbourManager } from './neighbour-manager.ts'
import { PlumtreeBroadcast } from './plumtree.ts'
import type { OverlayComponents } from './types.ts'

/** ms for which a change of overlays may take everybody: meanwhile broadcasts go both ways. A guess: twice what 'auto' waits for, and spreading. */
const SETTLE = 10_000
/** Peers that went down, remembered to be told from newcomers when they come back: the latest. */
const MAX_GONE = 1_024

/** Which connections a node keeps, and how broadcasts spread over them. */
export class OverlayDriver {
  readonly broadcast: OverlayBroadcast
  readonly #components: OverlayComponents
  readonly #plumtree: PlumtreeBroadcast
  readonly #neighbours: NeighbourManager
  readonly #surplus: ConnectionPruner
  readonly #gone = new Set<string>()
  /** Peer and overlay of which `overlay-mixed` was said. */
  readonly #mixed = new Set<string>()
  #options: 'auto' | OverlayOptions
  #choice: OverlayChoice
  #present: OverlayOptions = { type: 'full-mesh' }
  /** Monotonic ms of the last change, and when another overlay than ours was last seen. */
  #changedAt = Number.NEGATIVE_INFINITY
  #mixedAt = Number.NEGATIVE_INFINITY
  #announced = ''
  #begun = false
  #reviewing = false
  #leave: () => void = () => {}
  #timer: Timer | undefined

  constructor(components: OverlayComponents) {
    const { host, links, membership, clock, broadcast, options, fullMesh } = components
    this.#components = components
    this.#options = options
    this.#choice = new OverlayChoice(fullMesh)
    this.#plumtree = new PlumtreeBroadcast({ links, clock })
    this.broadcast = new OverlayBroadcast(broadcast, this.#plumtree, clock)
    this.#neighbours = new NeighbourManager({
      host,
      links,
      clock,
      addressesOf: (peer) => membership.member(peer)?.record.addresses,
      up: (peer) => this.#plumtree.neighbourUp(peer, this.#fanout),
      down: (peer) => this.#plumtree.neighbourDown(peer),
      parting: (peer, parting) => membership.parting(peer, parting)
    })
    this.#surplus = new ConnectionPruner({ host, links, membership, clock, neighbours: this.#neighbours })
  }

  get type(): OverlayType {
    return this.#present.type
  }

  explain(): Choice<OverlayType> {
    const { membership } = this.#components
    if (this.#options === 'auto') {
      return this.#choice.explain(membership.crowded ? Number.POSITIVE_INFINITY : 1 + [...membership.members()].length)
    }
    return { chosen: this.type, reason: 'this node was told so (overlay)' }
  }

  /** Whom broadcasts go through; everybody connected in a full mesh. */
  get neighbours(): string[] {
    return this.type === 'full-mesh' ? this.#components.host.connected() : this.#neighbours.peers
  }

  /** Before the membership does: from the first connection on it is known who is to have one. */
  start(): void {
    this.#leave = this.#components.membership.subscribe((event) => this.#told(event))
    this.#tick()
    this.#begun = true
  }

  stop(): void {
    this.#leave()
    this.#timer?.cancel()
    this.#timer = undefined
    this.#neighbours.use(undefined)
    this.#plumtree.stop()
  }

  /** Another overlay from now on. Connections that are in use stay; nothing under way is lost. */
  use(options: 'auto' | OverlayOptions): void {
    if (this.#options !== 'auto' && options === 'auto') this.#choice = new OverlayChoice(this.#components.fullMesh)
    this.#options = options
    this.#review()
  }

  disconnected(peer: string): void {
    this.#neighbours.handle({ kind: 'unreachable', peer })
  }

  get #fanout(): number {
    const present = this.#present
    return present.type === 'hyparview' ? (present.fanout ?? HYPARVIEW_FANOUT) : Number.POSITIVE_INFINITY
  }

  #tick(): void {
    this.#timer = this.#components.clock.after(TICK, () => this.#tick())
    this.#review()
    if (!this.#neighbours.active) return
    this.#neighbours.handle({ kind: 'members', members: this.#members() })
    if (this.#neighbours.peers.length === 0) this.#join()
    this.#neighbours.handle({ kind: 'tick' })
    if (this.type !== 'full-mesh') this.#surplus.review()
  }

  /** Through whoever is connected. */
  #join(): void {
    const { host, rng } = this.#components
    const connected = host.connected()
    const contact = connected[Math.floor(rng.random() * connected.length)]
    if (contact !== undefined) this.#neighbours.handle({ kind: 'join', contact })
  }

  #members(): TopologyMember[] {
    const { membership } = this.#components
    const { peer, incarnation } = membership.self
    return [{ peer, incarnation, server: this.#serves }, ...Array.from(membership.members(), toTopology)]
  }

  get #serves(): boolean {
    return this.#present.type === 'client-server' && this.#present.server === true
  }

  /** By the next tick a newcomer would have dialled everybody whom an overlay does without. */
  #reviewSoon(): void {
    if (this.#reviewing) return
    this.#reviewing = true
    this.#components.clock.endOfTurn(() => {
      this.#reviewing = false
      if (this.#timer !== undefined) this.#review()
    })
  }

  /** What the overlay is to be now, what is told of it, and which way broadcasts go. */
  #review(): void {
    const { membership, clock, emit } = this.#components
    const now = clock.monotonic()
    const size = { nodes: 1, full: 0, sparse: 0 }
    const others = new Map<string, OverlayType>()
    for (const member of membership.members()) {
      size.nodes++
      const type = overlayOf(member)?.type
      if (type === undefined) continue
      others.set(member.record.peer, type)
      if (type === 'full-mesh') size.full++
      else size.sparse++
    }
    if (membership.crowded) size.nodes = Number.POSITIVE_INFINITY
    const wanted = this.#options === 'auto' ? { type: this.#choice.choose(size, now) } : this.#options
    if (wanted !== this.#present && !isSame(wanted, this.#present)) this.#change(wanted, now)
    for (const [peer, overlay] of others) {
      if (overlay === this.type) continue
      this.#mixedAt = now
      if (now - this.#changedAt < SETTLE || this.#mixed.has(`${peer} ${overlay}`) || this.#mixed.size > MAX_GONE)
        continue
      this.#mixed.add(`${peer} ${overlay}`)
      emit({ kind: 'overlay-mixed', peer, overlay, own: this.type })
    }
    this.#announce(size.full + size.sparse > 0)
    this.#spread(now)
  }

  #change(options: OverlayOptions, now: number): void {
    const { membership, emit } = this.#components
    const before = this.type
    this.#present = options
    // What a node begins with is no change: the others have it already.
    if (this.#begun) this.#changedAt = now
    membership.sparse = options.type !== 'full-mesh'
    const topology = this.#topology(options)
    if (topology !== undefined) this.#neighbours.use(topology)
    if (before !== options.type && this.#begun) emit({ kind: 'overlay-changed', overlay: options.type, before })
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

  /** A full mesh goes without saying, as long as nobody says otherwise. */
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
   * Gossipsub is the one that everybody speaks: it is used besides for as long as overlays differ, and heard for longer. The
   * links of an overlay that was given up for a full mesh stay until the others have followed.
   */
  #spread(now: number): void {
    const sparse = this.type !== 'full-mesh'
    const since = now - Math.max(this.#changedAt, this.#mixedAt)
    if (!sparse && since >= SETTLE && this.#neighbours.active) this.#neighbours.use(undefined)
    const gossipsub = !sparse || since < SETTLE
    this.broadcast.use({ gossipsub, plumtree: this.#neighbours.active }, !sparse || since < 3 * SETTLE)
  }

  #told(event: MembershipEvent): void {
    if (event.kind === 'member-down') {
      const { peer } = event.member.record
      this.#neighbours.handle({ kind: 'unreachable', peer })
      if (event.reason !== 'dead') return
      if (this.#gone.size >= MAX_GONE) this.#gone.delete(this.#gone.keys().next().value!)
      this.#gone.add(peer)
    } else if (event.kind === 'member-up') {
      const { peer } = event.member.record
      if (this.#gone.delete(peer)) this.#neighbours.handle({ kind: 'reunited', peer })
    } else if (event.kind === 'entry' && event.entry.key === OVERLAY_KEY && this.type === 'full-mesh')
      this.#reviewSoon()
  }
}

function isSame(a: OverlayOptions, b: OverlayOptions): boolean {
  return JSON.stringify(a) === JSON.stringify(b)
}
