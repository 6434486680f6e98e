/** Wires links, transport selection and datagrams. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { AgentRegistry } from '../../agent/host/registry.ts'
import { tierOf } from '../../base/core/locality.ts'
import type { CausalDriver } from '../../causality/driver.ts'
import { DatagramDriver } from '../../datagram/driver.ts'
import { type LinkEvent, LinkTable } from '../../links/link-table.ts'
import type { MembershipDriver } from '../../membership/types.ts'
import type { MessageBuilder } from '../../messaging/message-builder.ts'
import { sourceOf } from '../../messaging/source.ts'
import { SecureChannelFactory } from '../../security/channel/secure-channel-factory.ts'
import type { KeysDriver } from '../../security/keys/driver.ts'
import { type Distance, distanceOf } from '../../selection/core/distance.ts'
import { PathMonitor } from '../../selection/path-monitor.ts'
import type { Counters } from '../../telemetry/core/counters.ts'
import { COMPRESSIONS, maxFrameOf, type NodeContext } from './node-context.ts'

interface LinksComponents {
  counters: Counters
  heard: (peer: string) => void
  keys: () => KeysDriver
  hosts: (agent: string) => boolean
}

export function createLinks({ config, world, emit }: NodeContext, components: LinksComponents): LinkTable {
  const { counters, heard, keys, hosts } = components
  const { limits, formats, compression } = config
  const { network, clock, rng } = world
  const told = (event: LinkEvent): void => {
    if (event.kind === 'refused') {
      counters.streamsRefused++
      network.gate?.misconduct(event.peer)
    }
    emit(event)
  }
  return new LinkTable({
    host: network.host,
    clock,
    rng,
    formats,
    compressions: compression ? COMPRESSIONS : [],
    limits: {
      queueBytes: limits.linkQueueBytes,
      window: { frames: limits.creditMessages, bytes: limits.creditBytes },
      maxFrame: maxFrameOf(config),
      streamsPerPeer: limits.streamsPerPeer,
      handshakeTimeout: limits.handshakeTimeout,
      readTimeout: limits.readTimeout,
      idleTimeout: limits.idleTimeout
    },
    secureChannels: new SecureChannelFactory({
      self: network.host.peer,
      clock,
      rng,
      keys,
      hosts,
      sourceOf,
      clockSkew: config.security.clockSkew,
      timeout: limits.handshakeTimeout,
      mostInflated: maxFrameOf(config)
    }),
    onEvent: told,
    onHeard: heard
  })
}

/** Creates the transport selector for peers that share more than one transport with this node. */
export function createPaths(
  { config, world, emit }: NodeContext,
  links: LinkTable,
  distance: (peer: string) => Distance
): PathMonitor {
  const { network, clock } = world
  const { transports } = config
  const own = new Set((['tcp', 'quic'] as const).filter((transport) => transports[transport]))
  return new PathMonitor({ host: network.host, links, clock, own, distance, changed: emit })
}

/** Returns a function that classifies a peer's distance by region, zone and round-trip time. */
export function createDistances(
  { config, world }: NodeContext,
  membership: MembershipDriver
): (peer: string) => Distance {
  const { region, zone } = config
  const self = { peer: world.network.host.peer, region, zone }
  return (peer) => {
    const record = membership.member(peer)?.record
    const labelled = region !== undefined && record?.region !== undefined
    return distanceOf(record === undefined ? 3 : tierOf(self, record), labelled, membership.rtt(peer))
  }
}

interface DatagramsComponents {
  links: LinkTable
  membership: MembershipDriver
  order: CausalDriver
  messageBuilder: MessageBuilder
  registry: AgentRegistry
  counters: Counters
  late: (peer: string) => void
  orphaned: (reason: MeshError) => void
}

/** Returns undefined if datagrams are not configured or the platform lacks them. */
export function createDatagrams(
  { config, world }: NodeContext,
  components: DatagramsComponents
): DatagramDriver | undefined {
  const { datagram } = config.transports
  const { network, clock, rng, datagrams } = world
  if (datagram === undefined || datagrams === undefined) return undefined
  const { registry, counters, late, ...shared } = components
  const tellLate = (peer: string, dropped: boolean): void => {
    counters.datagramsLate++
    if (dropped) late(peer)
  }
  return new DatagramDriver({
    gate: world.network.gate,
    ...shared,
    clock,
    rng,
    datagrams,
    host: network.host,
    listen: datagram.listen,
    serve: registry.serve,
    arrivals: { deliver: registry.deliver, late: tellLate },
    lost: () => void counters.datagramsLost++,
    refused: () => void counters.datagramsRefused++
  })
}
