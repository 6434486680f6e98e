import type { Broadcast, Clock, Host, RandomSource } from '../base/ports.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/types.ts'
import type { OverlayOptions, OverlayType } from './core/options.ts'

export type OverlayEvent =
  /** The node keeps its connections by another overlay from now on. */
  | { kind: 'overlay-changed'; overlay: OverlayType; before: OverlayType }
  /**
   * Another node is configured for another overlay than this one: what is broadcast goes both ways meanwhile, at the cost of
   * both. Said once for each peer and overlay.
   */
  | { kind: 'overlay-mixed'; peer: string; overlay: OverlayType; own: OverlayType }

export interface OverlayComponents {
  host: Host
  /** Gossipsub. */
  broadcast: Broadcast
  links: LinkTable
  membership: MembershipDriver
  clock: Clock
  rng: RandomSource
  /** `'auto'`: by the size of the mesh. */
  options: 'auto' | OverlayOptions
  /** Nodes up to which `'auto'` connects each with each. */
  fullMesh: number
  emit: (event: OverlayEvent) => void
}
