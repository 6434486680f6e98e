/** Builds the overlay and its relay from the node's options and components. */

import type { Limits } from '../base/limits.ts'
import type { Network } from '../base/ports.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import type { RelayConfig } from '../network/core/options.ts'
import { type RelayLimitEvent, RelayNotices } from '../network/relay-notices.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import type { OverlayOptions } from './core/options.ts'
import { OverlayDriver } from './overlay.ts'
import { OverlayRelay } from './overlay-relay.ts'
import type { OverlayEvent } from './types.ts'

interface Config {
  overlay: 'auto' | OverlayOptions
  relay: RelayConfig
  limits: Limits
}

interface Components extends FeatureContext<OverlayEvent | RelayLimitEvent> {
  /** The network's own broadcast (gossipsub). */
  broadcast: Network['broadcast']
  links: LinkTable
  membership: MembershipDriver
}

/** Creates the overlay, and the relay that reaches undialable peers through its neighbours. */
export function createOverlay({ overlay: options, relay, limits }: Config, components: Components): OverlayDriver {
  const { host, broadcast, clock, rng, links, membership, emit } = components
  const { fullMesh } = limits
  const overlay = new OverlayDriver({ host, broadcast, clock, rng, links, membership, options, fullMesh, emit })
  new OverlayRelay({ host, clock, rng, relay, neighbours: () => overlay.neighbours })
  new RelayNotices(relay, { host, clock, emit })
  return overlay
}
