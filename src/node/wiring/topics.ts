/** Wires publish-subscribe, gossip and the protection of their messages. */

import type { Broadcast } from '../../base/ports.ts'
import type { CausalDriver } from '../../causality/driver.ts'
import type { OrderingGroups } from '../../consensus/total-order/types.ts'
import { GossipDriver } from '../../gossip/gossip.ts'
import type { LinkTable } from '../../links/link-table.ts'
import type { MembershipDriver } from '../../membership/types.ts'
import type { PublishedMessage } from '../../messaging/message-builder.ts'
import type { SentLog } from '../../messaging/sent-log.ts'
import { topicAuthorizer } from '../../pubsub/authorization.ts'
import { DEFAULT_LIMITS } from '../../pubsub/limits.ts'
import { numberPublication, publicationCodec } from '../../pubsub/publishing.ts'
import { createPubSub } from '../../pubsub/pubsub.ts'
import { subscriptionOverflow } from '../../pubsub/subscription-overflow.ts'
import type { PubSub } from '../../pubsub/types.ts'
import type { Router } from '../../routing/core/router.ts'
import type { Authorizer } from '../../security/authorization/authorizer.ts'
import type { ProtectionPolicy } from '../../security/core/policy.ts'
import type { KeysDriver } from '../../security/keys/driver.ts'
import { protectBy } from '../../security/protection-gate.ts'
import { SealingService } from '../../security/sealed/sealing-service.ts'
import type { TopicReaders } from '../../security/sealed/topic-readers.ts'
import type { Unsealer } from '../../security/sealed/unsealer.ts'
import type { SpillFolders } from '../../storage/spill-folders.ts'
import type { Store } from '../../storage/types.ts'
import type { Counters } from '../../telemetry/core/counters.ts'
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
    membership,
    links,
    broadcast,
    host,
    clock,
    rng,
    order,
    emit,
    report: emit,
    codec,
    admission,
    prefetchKeys: (publisher, unread) => parts.unsealing().prefetch(publisher, unread),
    ordering: { groups, number: numberPublication, admission },
    published: (message, evidence) => parts.sent.published((message as PublishedMessage).draft, evidence),
    overflow: subscriptionOverflow({
      self: host.peer,
      lineage,
      limits,
      clock,
      counters,
      spills,
      atMostOnce,
      protect: protectBy(parts.policy),
      unsealing: parts.unsealing,
      knows: (agent) => router.has(agent)
    }),
    limits: {
      directFanout: limits.directFanout,
      messageBytes: limits.messageBytes,
      subscriptions: limits.subscriptions,
      queue: { ...DEFAULT_LIMITS.queue, maxCrashes: limits.maxCrashes },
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
    ...parts,
    clock,
    rng,
    root: identity.secret('phoenix group keys 1'),
    refusal: (reader, topic) => authority.judgeReader(reader, topic),
    refused: (refusal) => authority.report(refusal),
    reads: (reader, topic) => readers.reads(reader, topic)
  })
  readers.onRemoved = (agent) => sealing.secrets.releaseUnread(agent)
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
