import { OVERLAY_KEY } from '../../protocols/hyparview/constants.ts'
import type { Member } from '../membership/core/types.ts'
import type { OverlayType } from './core/options.ts'
import type { TopologyMember } from './core/topology.ts'

const TYPES: readonly unknown[] = ['full-mesh', 'hyparview', 'client-server', 'tree']

/** Reads the overlay that a member announces. Returns undefined if its entry is missing or invalid. */
export function overlayOf(member: Member): { type: OverlayType; server: boolean } | undefined {
  const value = member.entries.get(OVERLAY_KEY)?.value
  if (typeof value !== 'object' || value === null) return undefined
  const { type, server } = value as { type?: unknown; server?: unknown }
  return TYPES.includes(type) ? { type: type as OverlayType, server: server === true } : undefined
}

export function toTopology(member: Member): TopologyMember {
  const { peer, incarnation } = member.record
  return { peer, incarnation, server: overlayOf(member)?.server === true }
}
