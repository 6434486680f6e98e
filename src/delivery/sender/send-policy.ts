import { MeshError, wasThrown } from '../../../protocols/errors.ts'
import type { Lane } from '../../../protocols/framing/constants.ts'
import { describeProtection } from '../../base/core/protection.ts'
import { RETRY_MAX } from '../../base/core/retry.ts'
import type { Clock } from '../../base/ports.ts'
import type { CausalDriver } from '../../causality/driver.ts'
import type { OptionalTransports } from '../../datagram/types.ts'
import type { LinkTable } from '../../links/link-table.ts'
import type { Deliver, Inbound } from '../../messaging/inbound.ts'
import type { LocalBus } from '../../messaging/local-bus.ts'
import type { Draft, MessageBuilder, MessageOverrides } from '../../messaging/message-builder.ts'
import type { PointToPoint } from '../../messaging/point-to-point.ts'
import type { ReceiptLog } from '../../messaging/receipt.ts'
import type { Template } from '../../messaging/templates.ts'
import { outcomeOf } from '../../routing/core/outcome.ts'
import { RefusedHosts } from '../../routing/core/refused-hosts.ts'
import type { RouteConstraints } from '../../routing/core/route-constraints.ts'
import type { Router } from '../../routing/core/router.ts'
import type { Member } from '../../routing/core/target-group.ts'
import type { ForeignTable } from '../../routing/foreign-hosts.ts'
import type { Resolver } from '../../routing/resolver.ts'
import type { PathMonitor } from '../../selection/path-monitor.ts'
import type { Tracer } from '../../telemetry/types.ts'
import type { JobPools } from './job-pools.ts'

/** What both guarantees need to send a message. */
export interface SendingComponents {
  self: string
  clock: Clock
  links: LinkTable
  roads: OptionalTransports
  router: Router
  resolver: Resolver
  pools: JobPools
  /** `limits.maxCrashes`. */
  maxCrashes: number
  messageBuilder: MessageBuilder
  pointToPoint: PointToPoint
  order: CausalDriver
  bus: LocalBus
  deliver: Deliver
  foreign: ForeignTable
  /** A message that nobody waits for did not reach its host outside the mesh. */
  lost: (inbound: Inbound, error: unknown) => void
  paths: Pick<PathMonitor, 'transport' | 'isRealTime'>
  sent: ReceiptLog
  tracer?: Tracer | undefined
}

/** What a sender says of one message. */
export interface SendOverrides extends MessageOverrides {
  key: string | undefined
  constraints: RouteConstraints | undefined
  /** ms of life, and of the caller's wait. */
  ttl: number | undefined
  timeout: number | undefined
  signal: AbortSignal | undefined
}

/** The wish of a message to whoever has room: it waits for who is slow only where nobody else may have it. `refusals`: since it was last put off. */
export function constraintsFor(
  { pointToPoint: { paused } }: Pick<SendingComponents, 'pointToPoint'>,
  flow: string,
  constraints: RouteConstraints | undefined,
  refusals?: RefusedHosts
): RouteConstraints | undefined {
  const full = paused.by(flow)
  const open = full === undefined ? constraints : { ...constraints, full }
  return refusals === undefined ? open : refusals.narrow(open)
}

/** What an attempt was for, and who refused it before. */
interface Refused {
  readonly template: Template
  readonly member: Member | undefined
  refusals: RefusedHosts | undefined
}

/** Whether an attempt ended for want of room at its target while another has some: then it is tried there at once, and that one was none. */
export function goesElsewhere(
  components: SendingComponents,
  sent: Refused,
  error: unknown,
  constraints: RouteConstraints | undefined
): boolean {
  const { template, member } = sent
  if (member === undefined || outcomeOf((error as MeshError).code, wasThrown(error)) !== 'refused') return false
  sent.refusals ??= new RefusedHosts()
  const { flow, attributes } = template
  const elsewhere = sent.refusals.add(
    member,
    attributes.type,
    components.links.turn.monotonic,
    constraintsFor(components, flow, constraints)
  )
  if (!elsewhere) sent.refusals = undefined
  return elsewhere
}

/**
 * Of an attempt that nobody could be called for: when the next is worth something, where circuits are open. While one is being probed
 * that decides, and the attempt was none.
 */
export function afterCoolDown(
  { router, links }: Pick<SendingComponents, 'router' | 'links'>,
  name: string,
  constraints: RouteConstraints | undefined
): { delay?: number; spared?: boolean } {
  const rest = router.coolDown(name, links.turn.monotonic, constraints)
  if (rest === undefined) return {}
  return rest === 0 ? { spared: true } : { delay: Math.min(rest, RETRY_MAX) }
}

/** Data above this goes on the bulk lane: it would hold up what is small and urgent. One batch. */
export const BULK_BYTES = 65_536

/** `data` as it is written: a large object is as large as large bytes. */
export function laneFor(lane: Lane, data: Uint8Array): Lane {
  return lane === 'normal' && data.length > BULK_BYTES ? 'bulk' : lane
}

/** Whether the matrix has the message go to the peer by datagram. */
export function isRealTime(paths: Pick<PathMonitor, 'isRealTime'>, peer: string, { attributes, data }: Draft): boolean {
  // What agents protect between each other goes over links.
  if (attributes.security?.authenticated) return false
  const { latency, consistency = 'eventual' } = attributes.qos ?? {}
  return latency === 'realtime' && paths.isRealTime(peer, { size: data.length, latency, consistency })
}

/**
 * Whether the message goes to the peer by datagram. In causal order only while nothing that it follows is still on its way there: it
 * would have to wait for that, and what is said in real time waits for nothing.
 */
export function goesByDatagram(
  { roads, paths, order }: SendingComponents,
  peer: string,
  draft: Draft,
  ordered: boolean
): boolean {
  const { datagram } = roads
  if (datagram === undefined || !isRealTime(paths, peer, draft)) return false
  draft.stamp = ordered ? order.stampBeside(peer) : undefined
  return (!ordered || draft.stamp !== undefined) && datagram.takes(peer, draft)
}

/** Throws `ERR_UNTRUSTED`: beyond the mesh are no keys of agents. HTTP/2 and Erlang protect the connection, by TLS. */
export function checkWithin({ securitySpec, name }: Template, peer: string): void {
  if (securitySpec === undefined) return
  const must = describeProtection(securitySpec.protection)
  const why = `${peer} is outside the mesh, where agents have no keys: only the connection is protected`
  throw new MeshError('ERR_UNTRUSTED', `messages to ${name} must be ${must}, and ${why}`)
}
