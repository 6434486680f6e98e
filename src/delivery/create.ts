/** Factories of the services that receive and send point-to-point messages and requests. */

import type { MeshError } from '../../protocols/errors.ts'
import type { DecodeBudget } from '../base/decode-budget.ts'
import type { Limits } from '../base/limits.ts'
import type { CausalDriver } from '../causality/driver.ts'
import { Sequencer, type SequencerEvent } from '../consensus/total-order/sequencer.ts'
import type { OrderingGroups } from '../consensus/total-order/types.ts'
import type { DatagramDriver } from '../datagram/driver.ts'
import type { LinkTable } from '../links/link-table.ts'
import { RequestResponse } from '../messaging/calls/request-response.ts'
import type { Serve } from '../messaging/calls/served-call.ts'
import { LocalBus } from '../messaging/local-bus.ts'
import type { MessageBuilder } from '../messaging/outgoing/message-builder.ts'
import { SentLog } from '../messaging/outgoing/sent-log.ts'
import type { Deliver, Inbound } from '../messaging/point-to-point/inbound.ts'
import { PointToPoint } from '../messaging/point-to-point/point-to-point.ts'
import type { Router } from '../routing/core/router.ts'
import type { ForeignTable } from '../routing/foreign-hosts.ts'
import type { Resolver } from '../routing/resolver.ts'
import type { RouteSync } from '../routing/route-sync.ts'
import type { ProtectionPolicy } from '../security/core/policy.ts'
import { protectBy } from '../security/protection-gate.ts'
import type { PathMonitor } from '../selection/path-monitor.ts'
import type { Store, WriteFailedEvent } from '../storage/types.ts'
import type { AgentMetrics } from '../telemetry/agent-metrics.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import type { DeliveryEvent } from './events.ts'
import { IdempotentReceiver } from './receiver/idempotent-receiver.ts'
import { Caller } from './requests/caller.ts'
import { lossesOf, lost } from './sender/dead-letters/losses.ts'
import { DeliveryService, type DeliveryServiceComponents } from './sender/delivery-service.ts'
import { Forwarder } from './sender/forwarder.ts'
import { HandlerQueries } from './sender/pools/handler-queries.ts'
import { PoolBacklogs } from './sender/pools/pool-backlogs.ts'
import { StalledItems } from './sender/pools/stalled-items.ts'
import type { SendingComponents } from './sender/sends/send-policy.ts'

interface Components extends FeatureContext<DeliveryEvent | SequencerEvent | WriteFailedEvent> {
  links: LinkTable
  order: CausalDriver
  messageBuilder: MessageBuilder
  /** The local agents. */
  registry: { deliver: Deliver; accept: Deliver; serve: Serve }
  store: () => Store
}

interface ReceivingComponents extends Components {
  decoding: DecodeBudget
  handling: { orphaned(reason: MeshError): void; abortCancelled(): void }
}

interface ReceivingServices {
  sequencer: Sequencer
  receiver: IdempotentReceiver
  pointToPoint: PointToPoint
  requests: RequestResponse
  /** Reports a message that arrived after causal order had skipped it. */
  droppedLate: (peer: string) => void
  /** Aborts the handlers whose sender is gone. */
  orphaned: (reason: MeshError) => void
}

/** Registers the link protocols. A numbered message passes deduplication, then total order, then reaches its agent. */
export function createReceiving({ limits }: { limits: Limits }, components: ReceivingComponents): ReceivingServices {
  const { clock, rng, counters, emit, links, order, messageBuilder, registry, handling, decoding } = components
  const { iteration } = links
  const sequencer = new Sequencer({ clock, links, gapTimeout: limits.totalGapTimeout, emit, deliver: registry.deliver })
  const entropy = Buffer.from(rng.bytes(4)).readInt32LE()
  const receiver = new IdempotentReceiver({ ...components, iteration, deliver: sequencer.deliver, entropy })
  const losses = lossesOf(counters, emit)
  const orphaned = (reason: MeshError): void => handling.orphaned(reason)
  const pointToPoint = new PointToPoint({
    clock,
    iteration,
    limit: decoding,
    deliver: registry.deliver,
    order,
    orphaned,
    ...losses,
    cancelled: () => handling.abortCancelled(),
    recognise: (inbound) => receiver.receive(inbound)
  })
  const requests = new RequestResponse(clock, () => rng.random(), messageBuilder, registry.serve, decoding)
  links.register(pointToPoint)
  links.register(requests)
  return { sequencer, receiver, pointToPoint, requests, droppedLate: losses.late, orphaned }
}

interface SenderComponents extends Components, ReceivingServices {
  datagrams: DatagramDriver | undefined
  router: Router
  resolver: Resolver
  routeSync: Pick<RouteSync, 'vacatedAt'>
  foreign: ForeignTable
  paths: PathMonitor
  consensus: OrderingGroups
  policy: ProtectionPolicy
  work: AgentMetrics
  /** Replays a dead-lettered item into its pipeline. */
  feed: DeliveryServiceComponents['feed']
}

interface SendingServices {
  delivery: DeliveryService
  caller: Caller
  forwarder: Forwarder
  pools: PoolBacklogs
  stalls: StalledItems
  sent: SentLog
  /** What a send path needs. */
  sending: SendingComponents
}

/** Creates the services that send messages and requests to local and remote agents. */
export function createSending({ limits }: { limits: Limits }, components: SenderComponents): SendingServices {
  const { host, clock, rng, router, foreign, pointToPoint, registry, receiver, consensus, work } = components
  const protect = protectBy(components.policy)
  const sent = new SentLog((peer) =>
    peer === host.peer ? 'local' : (foreign.at(peer)?.transport ?? host.transportTo(peer) ?? 'tcp')
  )
  const pools = new PoolBacklogs({
    ...components,
    reserve: (peer, template, data) => caller.reserve(peer, template, data)
  })
  const queries = new HandlerQueries({
    ...components,
    self: host.peer,
    call: (peer, template) => caller.reserve(peer, template, null)
  })
  const stalls = new StalledItems(components)
  router.onChange = (agent, peer) => {
    pools.changed(agent, peer)
    stalls.changed(agent)
    pointToPoint.paused.changed(agent)
  }
  const sending = {
    ...components,
    self: host.peer,
    deliver: registry.deliver,
    protect,
    pools,
    queries,
    sent,
    stalls,
    limits,
    random: () => rng.random(),
    bus: new LocalBus(clock),
    lost: (inbound: Inbound, error: unknown) => lost(components, inbound.target, inbound, error)
  }
  const vacatedAt = (agent: string): number | undefined => components.routeSync.vacatedAt(agent)
  const caller: Caller = new Caller({ ...sending, asked: work.asked, vacatedAt, serve: registry.serve })
  const forwarder = new Forwarder({ ...sending, deliver: registry.accept })
  const delivery = new DeliveryService({
    ...sending,
    groups: consensus,
    deliver: (inbound) => {
      if (inbound.position === undefined) registry.deliver(inbound)
      else receiver.receive(inbound)
    },
    nonce: () => Buffer.from(rng.bytes(16)).toString('base64url')
  })
  return { delivery, caller, forwarder, pools, stalls, sent, sending }
}
