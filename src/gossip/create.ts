import type { Limits } from '../base/limits.ts'
import { publicationCodec } from '../pubsub/common/publishing.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import type { Counters } from '../telemetry/core/counters.ts'
import { GossipDriver } from './gossip.ts'
import type { GossipComponents } from './types.ts'

interface Config {
  security: { clockSkew: number }
  gossip: { interval: number }
  limits: Limits
}

interface Components extends Omit<GossipComponents, 'codec' | 'admits' | 'dropped' | 'options' | 'skew'> {
  counters: Counters
  authority: Authorizer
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
