import { isLongPath } from '../base/core/flow/adaptive-window.ts'
import type { Limits } from '../base/limits.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { CausalDriver, type CausalEvent } from './driver.ts'

interface Components extends FeatureContext<CausalEvent> {
  links: LinkTable
  membership: MembershipDriver
}

/** Creates the service that holds messages back until their causal dependencies are delivered. */
export function createCausalOrder(config: { limits: Limits }, components: Components): CausalDriver {
  const { causalGapTimeout: gapTimeout, causalWaiting: waiting, causalWaitingBytes: waitingBytes } = config.limits
  const { host, clock, rng, links, membership, emit } = components
  const isDistant = (peer: string): boolean => isLongPath(links.roundTripTo(peer))
  const limits = { gapTimeout, waiting, waitingBytes, windows: links.budget, isDistant }
  return new CausalDriver({ host, clock, rng, links, membership, limits, emit })
}
