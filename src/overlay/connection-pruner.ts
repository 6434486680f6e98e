import type { Clock, Host } from '../base/ports.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/types.ts'
import { overlayOf } from './member-overlay.ts'
import type { NeighbourManager } from './neighbour-manager.ts'

/** ms for which a connection stays after its last use. A guess: a dial costs two handshakes, an idle connection a ping a second. */
const LINGER = 30_000
/** Connections given up in one review, so that a mesh that has grown thins out by and by. */
const AT_ONCE = 2

export interface ConnectionPrunerComponents {
  host: Host
  links: Pick<LinkTable, 'usedAt'>
  membership: Pick<MembershipDriver, 'member' | 'parting'>
  clock: Clock
  neighbours: NeighbourManager
}

/**
 * Connections that the overlay does not keep and that nothing has used lately. One of the two says that it gives the
 * connection up, and does so at the next review if it has not come into use meanwhile.
 */
export class ConnectionPruner {
  readonly #components: ConnectionPrunerComponents
  /** Monotonic ms when a connection was first seen idle. */
  readonly #idle = new Map<string, number>()
  readonly #parting = new Set<string>()

  constructor(components: ConnectionPrunerComponents) {
    this.#components = components
  }

  review(): void {
    const { host, membership, clock, neighbours } = this.#components
    const now = clock.monotonic()
    const connected = new Set(host.connected())
    for (const peer of this.#idle.keys()) if (!connected.has(peer)) this.#idle.delete(peer)
    for (const peer of this.#parting) {
      this.#parting.delete(peer)
      if (!connected.has(peer) || this.#isKept(peer, now)) continue
      membership.parting(peer, true)
      host.letGo(peer).catch(() => {})
    }
    for (const peer of connected) {
      if (this.#isKept(peer, now)) this.#idle.delete(peer)
      else if (now - this.#since(peer, now) >= LINGER && this.#parting.size < AT_ONCE) {
        this.#parting.add(peer)
        neighbours.release(peer)
      }
    }
  }

  /** Whoever has a full mesh would dial again at once. */
  #isKept(peer: string, now: number): boolean {
    const { links, membership, neighbours } = this.#components
    if (neighbours.has(peer) || now - links.usedAt(peer) < LINGER) return true
    const member = membership.member(peer)
    return member === undefined || (overlayOf(member)?.type ?? 'full-mesh') === 'full-mesh'
  }

  #since(peer: string, now: number): number {
    const since = this.#idle.get(peer) ?? now
    this.#idle.set(peer, since)
    return since
  }
}
