import type { OperationStats } from '../../core/flow/operation-stats.ts'
import type { ProtectionPolicy } from '../../core/security/policy.ts'
import type { IdempotentReceiver } from '../../runtime/delivery/idempotent-receiver.ts'
import type { Inbound } from '../../runtime/delivery/inbound.ts'
import { LocalBus } from '../../runtime/delivery/local-bus.ts'
import type { RequestResponse } from '../../runtime/delivery/request-response.ts'
import type { OrderingGroups } from '../../runtime/ordering/types.ts'
import type { Store } from '../../runtime/storage/types.ts'
import type { AgentRegistry } from '../agents/registry.ts'
import { Caller } from '../calls/caller.ts'
import { DeliveryService, type DeliveryServiceComponents } from '../delivery/delivery-service.ts'
import { JobPools } from '../delivery/job-pools.ts'
import type { SendingComponents } from '../delivery/send-policy.ts'
import type { SentLog } from '../explain/sent-log.ts'
import { protectBy } from '../protection-gate.ts'
import { Forwarder } from '../routing/forwarder.ts'
import type { NodeContext } from './node-context.ts'

interface Components extends Omit<SendingComponents, 'self' | 'clock' | 'bus' | 'deliver' | 'pools' | 'maxCrashes'> {
  requests: RequestResponse
  sent: SentLog
  asked: OperationStats
  registry: AgentRegistry
  receiver: IdempotentReceiver
  groups: OrderingGroups
  policy: ProtectionPolicy
  store: () => Store
  feed: DeliveryServiceComponents['feed']
}

/**
 * Wires the services that send messages and requests to local and remote agents. `feed` replays an item into a
 * pipeline.
 */
export function createSending({ config: { limits }, world, emit }: NodeContext, components: Components) {
  const { registry, receiver, groups, policy, store, feed, requests, asked, ...shared } = components
  const { network, clock, rng, tracer } = world
  const protect = protectBy(policy)
  const pools = new JobPools({
    clock,
    router: shared.router,
    resolver: shared.resolver,
    reserve: (peer, template, reservation) => caller.reserve(peer, template, reservation)
  })
  const sending = {
    ...shared,
    pools,
    maxCrashes: limits.maxCrashes,
    self: network.host.peer,
    clock,
    bus: new LocalBus(clock),
    tracer
  }
  const caller: Caller = new Caller({ ...sending, requests, asked, serve: registry.serve })
  const arrive = (inbound: Inbound): void => {
    if (inbound.place === undefined) registry.deliver(inbound)
    else receiver.receive(inbound)
  }
  return {
    forwarder: new Forwarder({ ...sending, deliver: registry.accept, protect }),
    delivery: new DeliveryService({
      ...{ ...sending, deliver: arrive, limits, emit, store, groups, protect, feed },
      random: () => rng.random(),
      nonce: () => Buffer.from(rng.bytes(16)).toString('base64url')
    }),
    caller,
    pools
  }
}
