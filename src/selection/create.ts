/** Builds the transport selector from the node's options and components. */

import { tierOf } from '../base/core/locality.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { type Distance, distanceOf } from './core/distance.ts'
import { PathMonitor } from './path-monitor.ts'
import type { PathChange } from './peer-paths.ts'

interface Config {
  region: string | undefined
  zone: string | undefined
  transports: { tcp: boolean; quic: boolean }
}

interface Components extends FeatureContext<PathChange> {
  links: LinkTable
  membership: MembershipDriver
}

interface SelectionServices {
  paths: PathMonitor
  /** Classifies a peer's distance by region, zone and round-trip time. */
  distance: (peer: string) => Distance
}

/** Creates the transport selector for peers that share more than one transport with this node. */
export function createSelection({ region, zone, transports }: Config, components: Components): SelectionServices {
  const { host, clock, links, membership, emit } = components
  const self = { peer: host.peer, region, zone }
  const distance = (peer: string): Distance => {
    const record = membership.member(peer)?.record
    const labelled = region !== undefined && record?.region !== undefined
    const tier = record === undefined ? 3 : tierOf(self, record)
    const settled = membership.settledRoundTrip(peer)
    return distanceOf(tier, labelled, settled ?? membership.rtt(peer), settled !== undefined)
  }
  const own = new Set((['tcp', 'quic'] as const).filter((transport) => transports[transport]))
  return { distance, paths: new PathMonitor({ host, links, clock, own, distance, changed: emit }) }
}
