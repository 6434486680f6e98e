/** Wires publish-subscribe, gossip and the protection of their messages. */

import type { Counters } from '../../core/flow/counters.ts'
import type { Router } from '../../core/routing/router.ts'
import type { ProtectionPolicy } from '../../core/security/policy.ts'
import type { CausalDriver } from '../../runtime/causality/driver.ts'
import type { PublishedMessage } from '../../runtime/delivery/message-builder.ts'
import { GossipDriver } from '../../runtime/gossip/gossip.ts'
import type { KeysDriver } from '../../runtime/keys/driver.ts'
import type { LinkTable } from '../../runtime/links/link-table.ts'
import type { MembershipDriver } from '../../runtime/membership/types.ts'
import type { OrderingGroups } from '../../runtime/ordering/types.ts'
import type { Broadcast } from '../../runtime/ports.ts'
import { DEFAULT_LIMITS } from '../../runtime/pubsub/limits.ts'
import { createPubSub } from '../../runtime/pubsub/pubsub.ts'
import type { PubSub } from '../../runtime/pubsub/types.ts'
import { SealingService } from '../../runtime/sealed/sealing-service.ts'
import type { SpillFolders } from '../../runtime/storage/spill-folders.ts'
import type { Store } from '../../runtime/storage/types.ts'
import { topicAuthorizer } from '../authority/authorization.ts'
import type { Authorizer } from '../authority/authorizer.ts'
import type { SentLog } from '../explain/sent-log.ts'
import { protectBy } from '../protection-gate.ts'
import { numberPublication, publicationCodec } from '../publishing.ts'
import type { TopicReaders } from '../sealed/topic-readers.ts'
import type { Unsealer } from '../sealed/unsealer.ts'
import { subscriptionOverflow } from '../subscription-overflow.ts'
import type { NodeContext } from './node-context.ts'

interface PublishSubscribeComponents {
  broadcast: Broadcast
  links: LinkTable
  membership: MembershipDriver
  order: CausalDriver
  router: Router
  lineage: string
  counters: Counters
  atMostOnce: Parameters<typeof subscriptionOverflow>[0]['atMostOnce']
  spills: () => SpillFolders | undefined
  groups: OrderingGroups
  authority: Authorizer
  policy: ProtectionPolicy
  unsealing: () => Unsealer
  sent: SentLog
}

export function createPublishSubscribe(
  { config, world, emit }: NodeContext,
  parts: PublishSubscribeComponents
): PubSub {
  const { limits } = config
  const { network, clock, rng } = world
  const { broadcast, links, membership, order, router, lineage, counters, atMostOnce, spills, groups } = parts
  const { host } = network
  const codec = publicationCodec(limits.messageBytes)
  const admission = topicAuthorizer(parts.authority, codec, host.peer)
  return createPubSub({
    ...{ membership, links, broadcast, host, clock, rng, order, emit, report: emit, codec, admission },
    prefetchKeys: (publisher, unread) => parts.unsealing().prefetch(publisher, unread),
    ordering: { groups, number: numberPublication, admission },
    published: (message, evidence) => parts.sent.published((message as PublishedMessage).draft, evidence),
    overflow: subscriptionOverflow({
      ...{ self: host.peer, lineage, limits, clock, counters, spills, atMostOnce },
      ...{ protect: protectBy(parts.policy), unsealing: parts.unsealing },
      knows: (agent) => router.has(agent)
    }),
    limits: {
      directFanout: limits.directFanout,
      messageBytes: limits.messageBytes,
      subscriptions: limits.subscriptions,
      recency: { ...DEFAULT_LIMITS.recency, skew: config.security.clockSkew },
      log: { ...DEFAULT_LIMITS.log, retention: limits.retention }
    }
  })
}

interface SealingComponents {
  links: LinkTable
  membership: MembershipDriver
  keys: KeysDriver
  readers: TopicReaders
  authority: Authorizer
}

/** Creates the service that signs and encrypts publications and rumours. */
export function createSealing(
  { world }: NodeContext,
  { readers, authority, ...parts }: SealingComponents
): SealingService {
  const { identity, clock, rng } = world
  const sealing = new SealingService({
    ...{ ...parts, clock, rng, root: identity.secret('phoenix group keys 1') },
    refusal: (reader, topic) => authority.judgeReader(reader, topic),
    refused: (refusal) => authority.tell(refusal),
    reads: (reader, topic) => readers.reads(reader, topic)
  })
  readers.onLess = (agent) => sealing.secrets.less(agent)
  return sealing
}

interface GossipComponents {
  broadcast: Broadcast
  links: LinkTable
  membership: MembershipDriver
  counters: Counters
  store: () => Store
  authority: Authorizer
}

/** Must be called after publish-subscribe is created, because they share the broadcast. */
export function createGossip(
  { config, world, emit }: NodeContext,
  { counters, authority, ...parts }: GossipComponents
): GossipDriver {
  const { network, clock, rng } = world
  const { host } = network
  const dropped = (): void => {
    counters.subscriptionsDropped++
  }
  const codec = publicationCodec(config.limits.messageBytes)
  const { clockSkew: skew } = config.security
  const admits = (peer: string, name: string): boolean => authority.refusalOfHost('gossip', peer, name) === undefined
  return new GossipDriver({ ...parts, host, clock, rng, emit, dropped, codec, admits, skew })
}
