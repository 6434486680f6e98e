/** Implements `AgentNode` on the node's services, adding authorization and protection to publish and subscribe. */

import { AsyncLocalStorage } from 'node:async_hooks'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { Protection } from '../../../protocols/secure-channel/constants.ts'
import { protectionOf } from '../../base/core/protection.ts'
import type { Clock } from '../../base/ports.ts'
import type { Caller } from '../../delivery/requests/caller.ts'
import type { DeliveryService } from '../../delivery/sender/delivery-service.ts'
import { agentOf, isForeign } from '../../messaging/source.ts'
import { parentOf } from '../../messaging/trace-context.ts'
import { provenMayPublish } from '../../pubsub/common/authorization.ts'
import type { PublicationFactory } from '../../pubsub/common/publishing.ts'
import type { SubscribeOptions, Subscription } from '../../pubsub/common/types.ts'
import type { PubSub } from '../../pubsub/pubsub.ts'
import type { OpenSubscription } from '../../pubsub/subscription/open-subscription.ts'
import { UnsealedSubscription } from '../../pubsub/unsealed-subscription.ts'
import type { Resolver } from '../../routing/resolver.ts'
import type { Authorizer } from '../../security/authorization/authorizer.ts'
import type { Principal } from '../../security/authorization/core/types.ts'
import { delegate } from '../../security/authorization/delegate.ts'
import { principalOf } from '../../security/authorization/inbound-authorizer.ts'
import type { ProtectionPolicy } from '../../security/core/policy.ts'
import type { HostKey } from '../../security/keys/host-key.ts'
import { needsGroupKey, type Sealer } from '../../security/sealed/sealer.ts'
import type { TopicReaders } from '../../security/sealed/topic-readers.ts'
import type { Unsealer } from '../../security/sealed/unsealer.ts'
import type { Tracer } from '../../telemetry/types.ts'
import type { AgentNode, JobSubmissions } from '../agent-port.ts'
import { TracedReader } from '../tracing/traced-reader.ts'

/** Feeds monitoring reports to a subscription. Returns undefined if it gets none. Throws `ERR_FORBIDDEN` or `ERR_CONFIG`. */
export type ReportTopics = (reader: Principal, pattern: string, options: SubscribeOptions) => ReportFeed | undefined

export interface ReportFeed {
  /** The options with which to open the subscription. */
  readonly options: SubscribeOptions
  isReport(message: Message): boolean
  /** Starts the reports, and makes the subscription's `ready` wait for that. */
  open(subscription: Subscription): void
  close(): void
}

export interface AgentNodeComponents extends Pick<AgentNode, 'discovery' | 'invalidPublication' | 'emit'> {
  clock: Clock
  resolver: Resolver
  delivery: DeliveryService
  store: () => { readonly durable: boolean }
  jobs: JobSubmissions
  caller: Caller
  pubsub: PubSub
  publications: PublicationFactory
  authority: Authorizer
  identity: Pick<HostKey, 'sign'>
  self: string
  policy: ProtectionPolicy
  sealer: Sealer
  unsealing: Unsealer
  readers: TopicReaders
  tracer: Tracer
  reports: ReportTopics
  /** The id of a local agent's signing key. */
  keyOf: (agent: string) => string
}

export function agentNode(components: AgentNodeComponents): AgentNode {
  const { clock, resolver, delivery, jobs, caller, pubsub, publications } = components
  const { authority, identity, self, policy, sealer, unsealing, readers, keyOf, tracer } = components
  /** Open subscriptions, each with its authorization check, which is repeated when the rules change. */
  const reading = new Map<UnsealedSubscription, () => MeshError | undefined>()
  authority.onChange(() => {
    for (const [subscription, refusal] of reading) {
      const error = refusal()
      if (error !== undefined) subscription.fail(error)
    }
  })
  return {
    post: (template, data, overrides) => delivery.post(template, data, overrides),
    sendReliably: (template, data, overrides) =>
      template.replicated ? jobs.submit(template, data, overrides) : delivery.sendReliably(template, data, overrides),
    schedule: (template, data, overrides, when) =>
      template.replicated
        ? jobs.submit(template, data, overrides, when)
        : delivery.scheduler.schedule(template, data, overrides, when),
    hasDisk: () => components.store().durable,
    cancel: async (source, id) => (await delivery.cancel(source, id)) || jobs.cancel(source, id),
    jobResult: (agent, type, id, options) => jobs.result(agent, type, id, options),
    jobs: jobs.api(),
    nextSequence: (template, id, key, timeout) => delivery.totalOrder.forAll(template, id, key, timeout),
    resolver,
    defaultTimeout: (template) => caller.defaultTimeout(template),
    counted: (work) => caller.counted(work),
    request: (template, data, options) => caller.request(template, data, options),
    stream: (template, data, options) => caller.stream(template, data, options),
    publish: (source, topic, data, options, parent = parentOf(options.trace)) => {
      const message = publications.message(source, topic, data, options, parent, clock)
      const protection = protectionOf(options) | policy.demands(message.type, topic)
      if (!authority.open) {
        const key = (protection & Protection.signed) === 0 ? undefined : keyOf(agentOf(source))
        const by = principalOf({ source, security: { key } }, self)
        const refusal = authority.refusal('publish', by, topic, message.type, options.delegation)
        if (refusal !== undefined) throw refusal
      }
      const isReplicated = options.durable === 'replicated'
      if (isReplicated && (needsGroupKey(protection) || options.delegation !== undefined))
        throw protectedReplicationError(topic)
      if (protection !== 0 && isForeign(source)) throw externalClientError(source, topic)
      const outlivesHost = protection !== 0 && (isReplicated || message.guarantee?.ordering === 'total')
      const sealed =
        protection === 0 && sealer.idle
          ? undefined
          : sealer.protect(agentOf(source), topic, message.draft, protection, outlivesHost)
      if (sealed === undefined) return pubsub.publish(message, options)
      const published = sealed.then(() => pubsub.publish(message, options))
      return options.durable === true ? published.then((result) => sealer.keysStored().then(() => result)) : published
    },
    subscribe: (source, pattern, given, closed) => {
      const agent = agentOf(source)
      const refusal = (): MeshError | undefined =>
        authority.refusal('subscribe', principalOf({ source }, self), pattern)
      const before = refusal()
      if (before !== undefined) throw before
      const feed = components.reports(principalOf({ source }, self), pattern, given)
      const options = feed?.options ?? given
      // A filter runs while a publication is routed. Binding it keeps the publisher's async context out of it.
      const filter = typeof options.filter === 'function' ? AsyncLocalStorage.bind(options.filter) : options.filter
      const isWanted = filter && ((message: Message) => unsealing.concerns(message) || filter(message))
      const inner = pubsub.subscribe(pattern, isWanted ? { ...options, filter: isWanted } : options, agent, () => {
        readers.remove(agent, pattern)
        reading.delete(opened)
        feed?.close()
        closed(opened)
      })
      feed?.open(inner)
      const mayDeliver = (message: Message, peer: string): boolean => provenMayPublish(authority, message, peer, self)
      const parts = { clock, unsealing, mayDeliver, isExempt: feed?.isReport, reading: () => new TracedReader(tracer) }
      const opened = new UnsealedSubscription(inner as OpenSubscription, filter, parts)
      readers.add(agent, pattern)
      reading.set(opened, refusal)
      return opened
    },
    delegate: (agent, holder, options) => delegate({ peer: self, agent }, holder, options, clock.now(), identity.sign),
    discovery: components.discovery,
    invalidPublication: components.invalidPublication,
    clock,
    emit: components.emit
  }
}

/** This node cannot prove an external client's identity to others. */
function externalClientError(source: string, topic: string): MeshError {
  return new MeshError(
    'ERR_UNTRUSTED',
    `Publications to ${topic} must be protected, which is impossible for the external client ${source}.`
  )
}

/** Readers would need a group key from the publisher, which may be gone by then. */
function protectedReplicationError(topic: string): MeshError {
  const problem = `A replicated publication to "${topic}" cannot be encrypted or only authenticated, or have a delegation`
  return new MeshError(
    'ERR_UNSUPPORTED',
    `${problem}, which the options or security.policy ask for. Use sign: true alone, or durable: true.`
  )
}
