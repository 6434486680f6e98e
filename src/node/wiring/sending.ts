import type { AgentRegistry } from '../../agent/host/registry.ts'
import type { OrderingGroups } from '../../consensus/total-order/types.ts'
import type { IdempotentReceiver } from '../../delivery/receiver/idempotent-receiver.ts'
import { Caller } from '../../delivery/requests/caller.ts'
import { DeliveryService, type DeliveryServiceComponents } from '../../delivery/sender/delivery-service.ts'
import { Forwarder } from '../../delivery/sender/forwarder.ts'
import { JobPools } from '../../delivery/sender/job-pools.ts'
import type { SendingComponents } from '../../delivery/sender/send-policy.ts'
import type { Inbound } from '../../messaging/inbound.ts'
import { LocalBus } from '../../messaging/local-bus.ts'
import type { RequestResponse } from '../../messaging/request-response.ts'
import type { SentLog } from '../../messaging/sent-log.ts'
import type { ProtectionPolicy } from '../../security/core/policy.ts'
import { protectBy } from '../../security/protection-gate.ts'
import type { Store } from '../../storage/types.ts'
import type { OperationStats } from '../../telemetry/core/operation-stats.ts'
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
      ...sending,
      deliver: arrive,
      limits,
      emit,
      store,
      groups,
      protect,
      feed,
      random: () => rng.random(),
      nonce: () => Buffer.from(rng.bytes(16)).toString('base64url')
    }),
    caller,
    pools
  }
}
