import { StandaloneDecoder } from '../../protocols/envelope/header/standalone.ts'
import { CONTROL_PLANE } from '../base/core/control-plane.ts'
import type { Limits } from '../base/limits.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { OrderingGroups } from '../consensus/total-order/types.ts'
import type { DeliveryService } from '../delivery/sender/delivery-service.ts'
import type { MessageBuilder } from '../messaging/outgoing/message-builder.ts'
import type { SentLog } from '../messaging/outgoing/sent-log.ts'
import { sourceOf } from '../messaging/source.ts'
import type { Router } from '../routing/core/router.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import type { ProtectionPolicy } from '../security/core/policy.ts'
import { protectBy } from '../security/protection-gate.ts'
import type { Unsealer } from '../security/sealed/unsealer.ts'
import type { SpillFolders } from '../storage/spill/spill-folders.ts'
import type { StorageEvent } from '../storage/types.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { provenMayPublish, topicAuthorizer } from './common/authorization.ts'
import { DEFAULT_LIMITS } from './common/limits.ts'
import type { PublishedMessage } from './common/publishing.ts'
import { encodeGap, numberPublication, publicationCodec } from './common/publishing.ts'
import type { TopicAuthorizer } from './common/topic-authorizer.ts'
import type { PubSubComponents, PubSubEvent, Replication } from './common/types.ts'
import { PubSub } from './pubsub.ts'
import { subscriptionOverflow } from './subscription/subscription-overflow.ts'

interface Config {
  security: { clockSkew: number }
  limits: Limits
}

interface Components
  extends FeatureContext<PubSubEvent | StorageEvent>,
    Pick<PubSubComponents, 'broadcast' | 'links' | 'membership' | 'pins' | 'directory'> {
  order: CausalDriver
  router: Router
  messageBuilder: MessageBuilder
  delivery: DeliveryService
  consensus: OrderingGroups & Replication['consensus']
  store: Replication['store']
  topicReplica: Replication['topicReplica']
  authority: Authorizer
  policy: ProtectionPolicy
  sent: SentLog
  spills: () => SpillFolders | undefined
  unsealing: () => Unsealer
}

/** Creates publish-subscribe with its codec, access checks, total order and overflow handling. */
export function createPublishSubscribe(config: Config, components: Components): PubSub {
  const { host, clock, rng, counters, emit, broadcast, links, membership, order, router, spills } = components
  const { delivery, consensus: groups } = components
  const { lineage } = components.messageBuilder
  const { limits } = config
  const codec = publicationCodec(limits, host.peer)
  const admission = topicAuthorizer(components.authority, codec, host.peer)
  const { letters } = components.delivery
  const decoder = new StandaloneDecoder()
  const pubsub = new PubSub({
    membership,
    pins: components.pins,
    directory: components.directory,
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
    prefetchKeys: (publisher, unread) => components.unsealing().prefetch(publisher, unread),
    ordering: { groups, number: numberPublication, admission },
    replication: {
      limits,
      consensus: groups,
      store: components.store,
      topicReplica: components.topicReplica,
      letterKept: (...letter) => letters.kept(...letter),
      mayVote: (peer) => components.authority.refusalOfHost('vote', peer, CONTROL_PLANE) === undefined
    },
    published: (message, result) => components.sent.published((message as PublishedMessage).draft, result),
    deadLetter: (reader, bytes, error, attempts) =>
      letters.addPublication(reader, decoder.decode(bytes), error, attempts),
    deadGap: (reader, pattern, error) => {
      const bytes = encodeGap(components.messageBuilder, sourceOf(host.peer, reader.agent), pattern, error)
      return letters.addPublication(reader, decoder.decode(bytes), error, 0)
    },
    overflow: subscriptionOverflow({
      self: host.peer,
      lineage,
      limits,
      clock,
      counters,
      spills,
      delivery,
      protect: protectBy(components.policy),
      unsealing: components.unsealing,
      mayDeliver: (message, publisher) => provenMayPublish(components.authority, message, publisher, host.peer),
      knows: (agent) => router.has(agent)
    }),
    limits: {
      failureTimeout: limits.failureTimeout,
      resumeTimeout: limits.resumeTimeout,
      directFanout: limits.directFanout,
      messageBytes: limits.messageBytes,
      subscriptions: limits.subscriptions,
      queue: { ...DEFAULT_LIMITS.queue, maxRetries: limits.maxRetries, maxCrashes: limits.maxCrashes },
      recency: { ...DEFAULT_LIMITS.recency, skew: config.security.clockSkew },
      log: { ...DEFAULT_LIMITS.log, retention: limits.retention }
    }
  })
  letters.queueGroups = {
    replay: (reader, message) => pubsub.replay(reader, message),
    replicated: pubsub.replicatedLetters,
    reveal: (message) => components.unsealing().reveal(message)
  }
  return pubsub
}

/** Creates the check that voters apply to a totally ordered publication. */
export function createPublicationCheck(
  limits: Limits,
  authority: Authorizer,
  self: string
): TopicAuthorizer['mayDeliver'] {
  return topicAuthorizer(authority, publicationCodec(limits, self), self).mayDeliver
}
