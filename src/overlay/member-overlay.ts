import { OVERLAY_KEY } from '../../protocols/hyparview/constants.ts'
import type { Member } from '../membership/core/types.ts'
import type { MeshSize } from './core/choice.ts'
import type { OverlayType } from './core/options.ts'
import type { TopologyMember } from './core/topology.ts'

const TYPES: readonly OverlayType[] = ['full-mesh', 'hyparview', 'client-server', 'tree']

/** Reads the overlay that a member announces. Returns undefined if its entry is missing or invalid. */
export function overlayOf(member: Member): { type: OverlayType; server: boolean } | undefined {
  const value = member.entries.get(OVERLAY_KEY)?.value
  if (typeof value !== 'object' || value === null) return undefined
  const { type, server } = value as { type?: unknown; server?: unknown }
  return TYPES.includes(type as OverlayType) ? { type: type as OverlayType, server: server === true } : undefined
}

/** The live members and their overlays. It follows the view's events, so a change does not visit the other members. */
export class Census {
  /** The members that announce each overlay. */
  readonly peers = new Map<OverlayType, Set<string>>(TYPES.map((type) => [type, new Set()]))
  readonly members = new Map<string, TopologyMember>()

  constructor(members: Iterable<Member>) {
    for (const member of members) this.set(member)
  }

  get size(): MeshSize {
    const count = (type: OverlayType): number => this.peers.get(type)!.size
    const sparse = count('hyparview') + count('client-server') + count('tree')
    return { nodes: 1 + this.members.size, full: count('full-mesh'), sparse }
  }

  set(member: Member): void {
    const { peer, incarnation } = member.record
    const overlay = overlayOf(member)
    for (const peers of this.peers.values()) peers.delete(peer)
    this.members.set(peer, { peer, incarnation, server: overlay?.server === true })
    if (overlay !== undefined) this.peers.get(overlay.type)!.add(peer)
  }

  delete(peer: string): void {
    for (const peers of this.peers.values()) peers.delete(peer)
    this.members.delete(peer)
  }
}
