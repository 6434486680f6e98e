/** Wires publish-subscribe, gossip and the protection of their messages. */

import type { Counters } from '../../core/flow/counters.ts'
import type { Router } from '../../core/routing/router.ts'
import type { ProtectionPolicy } from '../../core/security/policy.ts'
import type { CausalDriver } from '../../runtime/causality/driver.ts'
import type { PublishedMessage } from '../../runtime/delivery/composer.ts'
import { Gossip } from '../../runtime/gossip/gossip.ts'
import type { KeysDriver } from '../../runtime/keys/driver.ts'
import type { LinkTable } from '../../runtime/links/table.ts'
import type { MembershipDriver } from '../../runtime/membership/types.ts'
import type { OrderingGroups } from '../../runtime/ordering/types.ts'
import type { Broadcast } from '../../runtime/ports.ts'
import { DEFAULT_LIMITS } from '../../runtime/pubsub/limits.ts'
import { createPubSub } from '../../runtime/pubsub/pubsub.ts'
import type { PubSub } from '../../runtime/pubsub/types.ts'
import { Sealing } from '../../runtime/sealed/sealing.ts'
import type { SpillFolders } from '../../runtime/storage/spill-folders.ts'
import type { Store } from '../../runtime/storage/types.ts'
import { admissionOf } from '../authority/admission.ts'
import type { NodeAuthority } from '../authority/authority.ts'
import type { SentLog } from '../explain/sent-log.ts'
import { protectBy } from '../protection.ts'
import { numberPublication, publicationCodec } from '../publishing.ts'
import type { Readers } from '../sealed/readers.ts'
import type { Unsealing } from '../sealed/unsealing.ts'
import { subscriptionOverflow } from '../subscription-overflow.ts'
import type { Ground } from './ground.ts'

interface PublishSubscribeParts {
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
  authority: NodeAuthority
  policy: ProtectionPolicy
  unsealing: () => Unsealing
  sent: SentLog
}

export function createPublishSubscribe({ config, world, emit }: Ground, parts: PublishSubscribeParts): PubSub {
  const { limits } = config
  const { network, clock, dice } = world
  const { broadcast, links, membership, order, router, lineage, counters, atMostOnce, spills, groups } = parts
  const { host } = network
  const codec = publicationCodec(limits.messageBytes)
  const admission = admissionOf(parts.authority, codec, host.peer)
  return createPubSub({
    ...{ membership, links, broadcast, host, clock, dice, order, emit, report: emit, codec, admission },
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

interface SealingParts {
  links: LinkTable
  membership: MembershipDriver
  keys: KeysDriver
  readers: Readers
  authority: NodeAuthority
}

/** Creates the service that signs and encrypts publications and rumours. */
export function createSealing({ world }: Ground, { readers, authority, ...parts }: SealingParts): Sealing {
  const { identity, clock, dice } = world
  const sealing = new Sealing({
    ...{ ...parts, clock, dice, root: identity.secret('phoenix group keys 1') },
    refusal: (reader, topic) => authority.judgeReader(reader, topic),
    refused: (refusal) => authority.tell(refusal),
    reads: (reader, topic) => readers.reads(reader, topic)
  })
  readers.onLess = (agent) => sealing.secrets.less(agent)
  return sealing
}

interface GossipParts {
  broadcast: Broadcast
  links: LinkTable
  membership: MembershipDriver
  counters: Counters
  store: () => Store
  authority: NodeAuthority
}

/** Must be called after publish-subscribe is created, because they share the broadcast. */
export function createGossip({ config, world, emit }: Ground, { counters, authority, ...parts }: GossipParts): Gossip {
  const { network, clock, dice } = world
  const { host } = network
  const dropped = (): void => {
    counters.subscriptionsDropped++
  }
  const codec = publicationCodec(config.limits.messageBytes)
  const { clockSkew: skew } = config.security
  const admits = (peer: string, name: string): boolean => authority.refusalOfHost('gossip', peer, name) === undefined
  return new Gossip({ ...parts, host, clock, dice, emit, dropped, codec, admits, skew })
}
