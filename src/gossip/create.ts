import type { Limits } from '../base/limits.ts'
import type { Broadcast } from '../base/ports.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { FirstJoin, MembershipDriver } from '../membership/types.ts'
import { publicationCodec } from '../pubsub/common/publishing.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import type { Store } from '../storage/types.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { GossipDriver } from './gossip.ts'
import type { GossipEvent } from './types.ts'

interface Config {
  security: { clockSkew: number }
  gossip: { interval: number }
  limits: Limits
}

interface Components extends FeatureContext<GossipEvent> {
  broadcast: Broadcast
  links: LinkTable
  membership: MembershipDriver
  firstJoin: FirstJoin
  neighbours: () => readonly string[]
  authority: Authorizer
  store: () => Store
}

/** Creates the gossip service. Call it after publish-subscribe is created, because they share the broadcast. */
export function createGossip(config: Config, components: Components): GossipDriver {
  const { host, counters, authority } = components
  const dropped = (): void => {
    counters.subscriptionsDropped++
  }
  const codec = publicationCodec(config.limits, host.peer)
  const { clockSkew: skew } = config.security
  const admits = (peer: string, name: string): boolean => authority.refusalOfHost('gossip', peer, name) === undefined
  return new GossipDriver({ ...components, dropped, codec, admits, skew, options: config.gossip })
}
