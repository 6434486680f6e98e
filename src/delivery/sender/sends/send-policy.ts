/** Decisions shared by all send paths: routing constraints, lanes and datagrams. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Lane } from '../../../../protocols/framing/constants.ts'
import type { Terms } from '../../../../protocols/replicated-jobs/limits.ts'
import type { Parent } from '../../../../protocols/replicated-jobs/messages.ts'
import { describeProtection } from '../../../base/core/protection.ts'
import type { Limits } from '../../../base/limits.ts'
import type { Clock } from '../../../base/ports.ts'
import type { CausalDriver } from '../../../causality/driver.ts'
import type { DatagramTransport } from '../../../datagram/types.ts'
import type { LinkTable } from '../../../links/link-table.ts'
import type { LocalBus } from '../../../messaging/local-bus.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import type { Draft, MessageBuilder, MessageOverrides } from '../../../messaging/outgoing/message-builder.ts'
import type { ReceiptLog } from '../../../messaging/outgoing/receipt.ts'
import type { Deliver, Inbound } from '../../../messaging/point-to-point/inbound.ts'
import type { PointToPoint } from '../../../messaging/point-to-point/point-to-point.ts'
import type { RefusedHosts } from '../../../routing/core/refused-hosts.ts'
import type { RouteConstraints } from '../../../routing/core/route-constraints.ts'
import type { Router } from '../../../routing/core/router.ts'
import type { ForeignTable } from '../../../routing/foreign-hosts.ts'
import type { Resolver } from '../../../routing/resolver.ts'
import type { PathMonitor } from '../../../selection/path-monitor.ts'
import type { Tracer } from '../../../telemetry/types.ts'
import type { HandlerQueries } from '../pools/handler-queries.ts'
import type { PoolBacklogs } from '../pools/pool-backlogs.ts'
import type { StalledItems } from '../pools/stalled-items.ts'

export interface SendingComponents {
  self: string
  clock: Clock
  links: LinkTable
  datagrams: DatagramTransport | undefined
  router: Router
  resolver: Resolver
  pools: PoolBacklogs
  queries: HandlerQueries
  stalls: StalledItems
  limits: Limits
  random: () => number
  messageBuilder: MessageBuilder
  pointToPoint: PointToPoint
  order: CausalDriver
  bus: LocalBus
  deliver: Deliver
  foreign: ForeignTable
  /** Reports an at-most-once message that did not reach its external host. */
  lost: (inbound: Inbound, error: unknown) => void
  paths: Pick<PathMonitor, 'transport' | 'isRealTime'>
  sent: ReceiptLog
  tracer?: Tracer | undefined
}

/** The options of a single send. */
export interface SendOverrides extends MessageOverrides {
  key: string | undefined
  constraints: RouteConstraints | undefined
  /** `ttl` and `timeout` are in ms. */
  ttl: number | undefined
  timeout: number | undefined
  signal: AbortSignal | undefined
  /** See `TURN_NOTE`. */
  note?: Uint8Array | undefined
  parentJob?: Parent | undefined
  terms?: Terms | undefined
  rerun?: boolean | undefined
  /** See `RERUN_FAILED_BY`. */
  rerunFailedBy?: number | undefined
}

export const NO_OVERRIDES: Readonly<SendOverrides> = {
  id: undefined,
  parent: undefined,
  extra: undefined,
  key: undefined,
  constraints: undefined,
  ttl: undefined,
  timeout: undefined,
  signal: undefined
}

/** Adds a preference for nodes that are not reconnecting, and have neither paused the flow nor rejected the message. */
export function constraintsFor(
  { pointToPoint: { paused }, links: { reconnections } }: Pick<SendingComponents, 'pointToPoint' | 'links'>,
  { flow, attributes }: Template,
  constraints: RouteConstraints | undefined,
  refusals?: RefusedHosts
): RouteConstraints | undefined {
  const hasPaused = paused.by(flow, attributes)
  const full = reconnections.size === 0 ? hasPaused : orReconnecting(hasPaused, reconnections)
  const open = full === undefined ? constraints : { ...constraints, full }
  return refusals === undefined ? open : refusals.narrow(open)
}

function orReconnecting(
  test: RouteConstraints['full'],
  reconnections: LinkTable['reconnections']
): RouteConstraints['full'] {
  return (peer) => reconnections.isReconnecting(peer) || test?.(peer) === true
}

/** Payloads larger than one batch use the bulk lane, so they cannot delay small messages. */
export const BULK_BYTES = 65_536

/** `data` is the encoded payload. */
export function laneFor(lane: Lane, data: Uint8Array): Lane {
  return lane === 'normal' && data.length > BULK_BYTES ? 'bulk' : lane
}

/** Whether transport selection allows a datagram for this message. */
export function isRealTime(paths: Pick<PathMonitor, 'isRealTime'>, peer: string, { attributes, data }: Draft): boolean {
  // End-to-end protection needs a link.
  if (attributes.security?.authenticated) return false
  const { latency, consistency = 'eventual' } = attributes.qos ?? {}
  return latency === 'realtime' && paths.isRealTime(peer, { size: data.length, latency, consistency })
}

/**
 * Whether to send by datagram. A causal message qualifies only if no dependency is still in flight to the peer, because
 * real-time messages must not be held back.
 */
export function goesByDatagram(
  { datagrams, paths, order }: SendingComponents,
  peer: string,
  draft: Draft,
  ordered: boolean
): boolean {
  if (datagrams === undefined || !isRealTime(paths, peer, draft)) return false
  draft.stamp = ordered ? order.stampDatagram(peer) : undefined
  return (!ordered || draft.stamp !== undefined) && datagrams.takes(peer, draft)
}

/** Throws `ERR_UNTRUSTED` if a message to an external host needs end-to-end protection. Gateways offer only TLS. */
export function checkWithin({ securitySpec, name }: Template, peer: string): void {
  if (securitySpec === undefined) return
  const must = describeProtection(securitySpec.protection)
  const why = `${peer} is outside the mesh, where agents have no keys: only the connection is protected`
  throw new MeshError('ERR_UNTRUSTED', `messages to ${name} must be ${must}, and ${why}`)
}
