/** Events and dependencies of the overlay. */

import type { Broadcast, Clock, Host, RandomSource } from '../base/ports.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import type { OverlayOptions, OverlayType } from './core/options.ts'

export type OverlayEvent =
  /** The node has switched to another overlay. */
  | { kind: 'overlay-changed'; overlay: OverlayType; before: OverlayType }
  /**
   * A peer uses a different overlay, so broadcasts are sent over both gossipsub and Plumtree. Emitted once per peer and
   * overlay, unless either view is crowded.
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
  /** `'auto'` chooses by mesh size. */
  options: 'auto' | OverlayOptions
  /** The largest mesh for which `'auto'` uses a full mesh. */
  fullMesh: number
  emit: (event: OverlayEvent) => void
}
