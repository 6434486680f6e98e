/** Implements `AgentNode` on the node's services, adding authorization and protection to publish and subscribe. */

import { AsyncLocalStorage } from 'node:async_hooks'
import type { Message } from '../../../protocols/envelope/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { Protection } from '../../../protocols/secure-channel/constants.ts'
import type { AgentNode } from '../../agent/agent-port.ts'
import { delegate } from '../../agent/delegate.ts'
import { agentOf, isForeign } from '../../agent/source.ts'
import { parentOf } from '../../agent/trace-context.ts'
import type { ProtectionPolicy } from '../../core/security/policy.ts'
import { protectionOf } from '../../core/security/protection.ts'
import type { HostKey } from '../../runtime/keys/host-key.ts'
import type { Clock } from '../../runtime/ports.ts'
import type { PubSub } from '../../runtime/pubsub/types.ts'
import type { Sealer } from '../../runtime/sealed/sealer.ts'
import type { Tracer } from '../../runtime/tracing/types.ts'
import { provenMayPublish } from '../authority/authorization.ts'
import type { Authorizer } from '../authority/authorizer.ts'
import { principalOf } from '../authority/inbound-authorizer.ts'
import { bounded } from '../calls/bounded-wait.ts'
import type { Caller } from '../calls/caller.ts'
import type { DeliveryService } from '../delivery/delivery-service.ts'
import type { PublicationFactory } from '../publishing.ts'
import type { Resolver } from '../routing/resolver.ts'
import type { TopicReaders } from '../sealed/topic-readers.ts'
import { UnsealedSubscription } from '../sealed/unsealed-subscription.ts'
import type { Unsealer } from '../sealed/unsealer.ts'
import { TracedReader } from '../tracing/traced-reader.ts'

interface AgentNodeComponents {
  clock: Clock
  resolver: Resolver
  delivery: DeliveryService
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
  tracer: Tracer | undefined
  /** The id of a local agent's signing key. */
  keyOf: (agent: string) => string
  /** In ms. */
  requestTimeout: number
}

export function agentNode(components: AgentNodeComponents): Omit<AgentNode, 'closeAgent'> {
  const { clock, resolver, delivery, caller, pubsub, publications, requestTimeout } = components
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
    ship: (template, data, overrides) => delivery.ship(template, data, overrides),
    schedule: (template, data, overrides, when) => delivery.scheduler.schedule(template, data, overrides, when),
    cancel: (source, id) => delivery.cancel(source, id),
    place: (template, id, key, timeout) => delivery.place(template, id, key, timeout),
    members: (name) => resolver.members(name),
    resolve: (name, options) => resolver.resolve(name, undefined, undefined, options),
    bounded: (promise, options) => bounded(promise, clock, options),
    request: (template, data, options) => caller.request(template, data, options),
    stream: (template, data, options) => caller.stream(template, data, options),
    publish: (source, topic, data, options, parent = parentOf(options.trace)) => {
      const message = publications.message(source, topic, data, options, parent, clock.now())
      const protection = protectionOf(options) | policy.demands(message.type, topic)
      if (!authority.open) {
        const key = (protection & Protection.signed) === 0 ? undefined : keyOf(agentOf(source))
        const by = principalOf({ source, security: { key } }, self)
        const refusal = authority.refusal('publish', by, topic, message.type, options.delegation)
        if (refusal !== undefined) throw refusal
      }
      if (protection !== 0 && isForeign(source)) throw unproven(source, topic)
      const sealed =
        protection === 0 && sealer.idle ? undefined : sealer.protect(agentOf(source), topic, message.draft, protection)
      return sealed === undefined
        ? pubsub.publish(message, options)
        : sealed.then(() => pubsub.publish(message, options))
    },
    subscribe: (source, pattern, options, closed) => {
      const agent = agentOf(source)
      const refusal = (): MeshError | undefined =>
        authority.refusal('subscribe', principalOf({ source }, self), pattern)
      const before = refusal()
      if (before !== undefined) throw before
      // A filter runs while a publication is routed. Binding it keeps the publisher's async context out of it.
      const filter = typeof options.filter === 'function' ? AsyncLocalStorage.bind(options.filter) : options.filter
      const isWanted = filter && ((message: Message) => unsealing.concerns(message) || filter(message))
      const inner = pubsub.subscribe(pattern, isWanted ? { ...options, filter: isWanted } : options, agent, () => {
        readers.remove(agent, pattern)
        reading.delete(opened)
        closed(opened)
      })
      const hears = (message: Message, peer: string): boolean => provenMayPublish(authority, message, peer, self)
      const opened = new UnsealedSubscription(
        inner,
        agent,
        { ...options, filter },
        {
          unsealing,
          hears,
          reading: tracer && (() => new TracedReader(tracer))
        }
      )
      readers.add(agent, pattern)
      reading.set(opened, refusal)
      return opened
    },
    delegate: (agent, holder, options) => delegate({ peer: self, agent }, holder, options, clock.now(), identity.sign),
    parent: parentOf,
    wallClock: () => clock.now(),
    requestTimeout
  }
}

/** This node cannot prove an external client's identity to others. */
function unproven(source: string, topic: string): MeshError {
  return new MeshError(
    'ERR_UNTRUSTED',
    `Publications to ${topic} must be protected, which is impossible for the external client ${source}.`
  )
}
