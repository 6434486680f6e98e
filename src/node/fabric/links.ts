/** Wires links, transport selection and datagrams. */

import type { MeshError } from '../../../protocols/errors.ts'
import { sourceOf } from '../../agent/source.ts'
import type { Counters } from '../../core/flow/counters.ts'
import { tierOf } from '../../core/routing/topology.ts'
import { type Distance, distanceOf } from '../../core/selection/distance.ts'
import type { CausalDriver } from '../../runtime/causality/driver.ts'
import { DatagramDriver } from '../../runtime/datagram/datagrams.ts'
import type { Composer } from '../../runtime/delivery/composer.ts'
import type { KeysDriver } from '../../runtime/keys/driver.ts'
import { type LinkEvent, LinkTable } from '../../runtime/links/table.ts'
import type { MembershipDriver } from '../../runtime/membership/types.ts'
import { Securities } from '../../runtime/secure-channel/securities.ts'
import { Paths } from '../../runtime/selection/paths.ts'
import type { AgentRegistry } from '../agents/registry.ts'
import { COMPRESSIONS, type Ground, maxFrameOf } from './ground.ts'

interface LinksParts {
  counters: Counters
  heard: (peer: string) => void
  keys: () => KeysDriver
  hosts: (agent: string) => boolean
}

export function createLinks({ config, world, emit }: Ground, parts: LinksParts): LinkTable {
  const { counters, heard, keys, hosts } = parts
  const { limits, formats, compression } = config
  const { network, clock, dice } = world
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
    dice,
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
    securities: new Securities({
      ...{ self: network.host.peer, clock, dice, keys, hosts, sourceOf },
      ...{ clockSkew: config.security.clockSkew, timeout: limits.handshakeTimeout, mostInflated: maxFrameOf(config) }
    }),
    onEvent: told,
    onHeard: heard
  })
}

/** Creates the transport selector for peers that share more than one transport with this node. */
export function createPaths(
  { config, world, emit }: Ground,
  links: LinkTable,
  distance: (peer: string) => Distance
): Paths {
  const { network, clock } = world
  const { transports } = config
  const own = new Set((['tcp', 'quic'] as const).filter((transport) => transports[transport]))
  return new Paths({ host: network.host, links, clock, own, distance, changed: emit })
}

/** Returns a function that classifies a peer's distance by region, zone and round-trip time. */
export function createDistances({ config, world }: Ground, membership: MembershipDriver): (peer: string) => Distance {
  const { region, zone } = config
  const self = { peer: world.network.host.peer, region, zone }
  return (peer) => {
    const record = membership.member(peer)?.record
    const labelled = region !== undefined && record?.region !== undefined
    return distanceOf(record === undefined ? 3 : tierOf(self, record), labelled, membership.rtt(peer))
  }
}

interface DatagramsParts {
  links: LinkTable
  membership: MembershipDriver
  order: CausalDriver
  composer: Composer
  registry: AgentRegistry
  counters: Counters
  late: (peer: string) => void
  orphaned: (reason: MeshError) => void
}

/** Returns undefined if datagrams are not configured or the platform lacks them. */
export function createDatagrams({ config, world }: Ground, parts: DatagramsParts): DatagramDriver | undefined {
  const { datagram } = config.transports
  const { network, clock, dice, datagrams } = world
  if (datagram === undefined || datagrams === undefined) return undefined
  const { registry, counters, late, ...shared } = parts
  const tellLate = (peer: string, dropped: boolean): void => {
    counters.datagramsLate++
    if (dropped) late(peer)
  }
  return new DatagramDriver({
    gate: world.network.gate,
    ...{ ...shared, clock, dice, datagrams, host: network.host, listen: datagram.listen },
    ...{ serve: registry.serve, arrivals: { deliver: registry.deliver, late: tellLate } },
    lost: () => void counters.datagramsLost++,
    refused: () => void counters.datagramsRefused++
  })
}
