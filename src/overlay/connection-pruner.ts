/** Closes idle connections to peers that are not overlay neighbours. */

import type { Clock, Host } from '../base/ports.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import { overlayOf } from './member-overlay.ts'
import type { NeighbourManager } from './neighbour-manager.ts'

/**
 * How long an unused connection stays open. Redialling costs a handshake on each side, and idling costs heartbeats.
 */
const LINGER_MS = 30_000
/** Limits the closes per review, so that a grown mesh thins out gradually. */
const MAX_CLOSES = 2
/** Reviews between the notice and the close. A busy peer that sees the close first would suspect this node. */
const NOTICE_REVIEWS = 5

export interface ConnectionPrunerComponents {
  host: Host
  links: Pick<LinkTable, 'usedAt' | 'release'>
  membership: Pick<MembershipDriver, 'member' | 'parting' | 'isPinned'>
  clock: Clock
  neighbours: NeighbourManager
}

/** Notifies the peer first, and closes the connection a few reviews later if it is still unused. */
export class ConnectionPruner {
  readonly #components: ConnectionPrunerComponents
  /** Monotonic ms when a connection was first seen outside the overlay. */
  readonly #idle = new Map<string, number>()
  /** The reviews that each notified peer has left. */
  readonly #parting = new Map<string, number>()

  constructor(components: ConnectionPrunerComponents) {
    this.#components = components
  }

  /** A notice holds for one connection. A peer that saw the next one close without a notice would suspect this node. */
  disconnected(peer: string): void {
    this.#idle.delete(peer)
    this.#parting.delete(peer)
  }

  review(): void {
    const { host, membership, clock, neighbours } = this.#components
    const now = clock.monotonic()
    const connected = new Set(host.connected())
    for (const [peer, reviews] of this.#parting) {
      const isWanted = this.#isKept(peer) || this.#wasUsed(peer, now)
      if (isWanted || reviews === 1) this.#parting.delete(peer)
      else this.#parting.set(peer, reviews - 1)
      if (isWanted || reviews > 1) continue
      connected.delete(peer)
      membership.parting(peer, true)
      this.#components.links.release(peer)
      host.hangUpIfUnused(peer).catch(() => {})
    }
    let notices = 0
    for (const peer of connected) {
      if (this.#isKept(peer)) this.#idle.delete(peer)
      else if (this.#isDue(peer, now) && notices++ < MAX_CLOSES) {
        this.#parting.set(peer, NOTICE_REVIEWS)
        neighbours.release(peer)
      }
    }
  }

  /** Also keeps peers that use a full mesh, because they would redial immediately. */
  #isKept(peer: string): boolean {
    const { membership, neighbours } = this.#components
    if (neighbours.has(peer) || membership.isPinned(peer)) return true
    const member = membership.member(peer)
    return member === undefined || (overlayOf(member)?.type ?? 'full-mesh') === 'full-mesh'
  }

  #wasUsed(peer: string, now: number): boolean {
    return now - this.#components.links.usedAt(peer) < LINGER_MS
  }

  #isDue(peer: string, now: number): boolean {
    const since = this.#idle.get(peer) ?? now
    this.#idle.set(peer, since)
    return now - since >= LINGER_MS && !this.#wasUsed(peer, now) && !this.#parting.has(peer)
  }
}
