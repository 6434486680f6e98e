/** Explains the choice of transport for a message. */

import type { Lane } from '../../../protocols/framing/constants.ts'
import type { Choice } from '../../base/core/choice.ts'
import type { Host } from '../../base/ports.ts'
import type { DatagramTransport } from '../../datagram/types.ts'
import type { ForeignTable } from '../../routing/foreign-hosts.ts'
import { SMALL, type Traffic } from '../../selection/core/scenario.ts'
import type { Candidate } from '../../selection/core/selector.ts'
import type { PathMonitor } from '../../selection/path-monitor.ts'

/** The chosen transport and its alternatives. */
export interface TransportChoice extends Choice<string> {
  /** Other transports to the same node, each with its cost, if measured, and the reason it was not chosen. */
  readonly runnersUp: readonly Candidate[]
}

export interface TransportComponents {
  host: Host
  foreign: ForeignTable
  paths: PathMonitor
  datagrams: DatagramTransport | undefined
}

/** The properties of a message that affect its transport. */
export interface Carried {
  readonly traffic: Traffic
  readonly lane: Lane
  /** The receiver deduplicates it. */
  readonly numbered: boolean
  /** It has end-to-end protection. */
  readonly isProtected: boolean
  /** Undefined for a dry run. */
  readonly sent: Sent | undefined
}

/** When, where and how a message was sent. */
export interface Sent {
  /** Wall-clock ms. */
  readonly at: number
  /** The receiving node, or `''` if there was none. */
  readonly peer: string
  readonly transport: string
}

/** `peer` is the receiving node, if any. */
export function transportOf(
  components: TransportComponents,
  peer: string | undefined,
  carried: Carried
): TransportChoice {
  const { host, foreign } = components
  if (peer === undefined) return only('none', 'no receiver is available')
  if (peer === host.peer) return only('local', 'the receiver is on this node')
  const outside = foreign.at(peer)
  if (outside !== undefined) return only(outside.transport, 'the agent is outside the mesh, behind this gateway')
  const { traffic, lane, sent } = carried
  const hasLeft = sent !== undefined && sent.transport !== 'datagram'
  const stream = hasLeft ? streamAtSend(components, peer, lane, sent) : currentStream(components, peer, lane)
  if (traffic.latency !== 'realtime') return stream
  const why = whyNoDatagram(components, peer, carried)
  if (why !== undefined) return withRunnerUp(stream, 'datagram', why)
  const reason = 'small and real-time: earlier packet loss cannot delay it'
  return {
    ...withRunnerUp(stream, stream.chosen as Candidate['transport'], 'the fallback for larger messages'),
    chosen: 'datagram',
    reason
  }
}

function currentStream({ host, paths }: TransportComponents, peer: string, lane: Lane): TransportChoice {
  const open = host.transportTo(peer)
  const selection = paths.explain(peer, lane)
  if (selection?.transport !== undefined) {
    return { chosen: selection.transport, reason: selection.reason, runnersUp: selection.runnersUp }
  }
  const others = selection?.runnersUp ?? paths.lacking(peer)
  const runnersUp = others.filter(({ transport }) => transport !== (open ?? 'tcp'))
  if (open === undefined) return { chosen: 'tcp', reason: 'not connected: the peer will be dialled', runnersUp }
  return { chosen: open, reason: open === 'relay' ? RELAYED : 'uses the existing connection', runnersUp }
}

const RELAYED = 'the peer cannot be dialled directly: a common peer relays, end-to-end encrypted'

/** Uses the transport selection at the time of sending. */
function streamAtSend(
  { paths }: TransportComponents,
  peer: string,
  lane: Lane,
  { at, transport }: Sent
): TransportChoice {
  const selection = paths.explain(peer, lane, at)
  if (selection?.transport === transport) {
    return { chosen: transport, reason: selection.reason, runnersUp: selection.runnersUp }
  }
  const runnersUp = paths.lacking(peer).filter((other) => other.transport !== transport)
  return { chosen: transport, reason: transport === 'relay' ? RELAYED : 'used the existing connection', runnersUp }
}

/** Why a real-time message does not use a datagram, or undefined if it does. */
function whyNoDatagram(
  { paths, datagrams }: TransportComponents,
  peer: string,
  { traffic, numbered, isProtected, sent }: Carried
): string | undefined {
  if (sent?.transport === 'datagram') return undefined
  if (numbered) return 'duplicate detection requires a stream'
  if (isProtected) return 'end-to-end protection requires a secure link'
  if (!paths.isRealTime(peer, traffic)) {
    return traffic.size > SMALL
      ? `${traffic.size} bytes exceed the safe datagram size of ${SMALL}`
      : 'strong consistency requires a reliable stream'
  }
  if (datagrams === undefined) return 'switched off at this node (transports.datagram)'
  if (sent !== undefined) {
    return 'the datagram path was down or congested, or a causal dependency was still in flight on the stream'
  }
  return datagrams.isOpen(peer) ? undefined : 'no datagram has reached the peer yet'
}

function withRunnerUp(choice: TransportChoice, transport: Candidate['transport'], reason: string): TransportChoice {
  return { ...choice, runnersUp: [{ transport, cost: undefined, reason }, ...choice.runnersUp] }
}

function only(chosen: string, reason: string): TransportChoice {
  return { chosen, reason, runnersUp: [] }
}
