/** Assembles the libp2p node with its transports, encryption, gate, gossipsub and DHT. */

import type { Address, Libp2p, PeerId, Transport } from '@libp2p/interface'
import { ping } from '@libp2p/ping'
import { circuitRelayAddressesLast, loopbackAddressLast, publicAddressesFirst } from '@libp2p/utils'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { KAD_PROTOCOL } from '../../protocols/directory/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Host, Network } from '../base/ports.ts'
import { systemClock } from '../system/clock.ts'
import { loadFeature } from '../system/optional-features.ts'
import { withAddressTimeout } from './address-timeout.ts'
import { CertificateAdmission } from './admission.ts'
import { GossipBroadcast, gossip } from './broadcast.ts'
import { connectionLayers, type Implementation } from './connection-layers.ts'
import { KademliaRouting } from './content-routing.ts'
import type { RelayConfig } from './core/options.ts'
import type { Identity } from './crypto/identity.ts'
import { type DetourComponents, DetourConnector } from './dialing/detour.ts'
import { DiscoveryDialer } from './dialing/discovery-dialer.ts'
import { NameResolver } from './dialing/name-resolver.ts'
import { rankOf, transportOf } from './dialing/transports.ts'
import { ConnectionGate, type ConnectionGateOptions } from './gate/connection-gate.ts'
import { Libp2pHost } from './host.ts'
import { kademlia } from './kademlia.ts'
import { LevelCheck } from './level-check.ts'
import { defaultHostLimits, type HostLimits } from './limits.ts'
import { checkedFactories, type Libp2pModules, requireProtection, withServices } from './modules.ts'
import { Nat } from './nat/nat.ts'
import { withNullLogger } from './null-logger.ts'
import { OwnAddresses } from './own-addresses.ts'
import { coalescingTcp } from './patches/coalescing-tcp.ts'
import { dhtLimiterCheck } from './patches/dht-limiter.ts'
import { guardGossip, onIgnored } from './patches/gossip-guard.ts'
import { openStreamsOnDemand, pauseIdleHeartbeat } from './patches/gossip-idle.ts'
import { answerRequestsOnce, catchUpMeshPeers, reopenGossipStreams } from './patches/gossip-streams.ts'
import { shortIdentify } from './patches/identify.ts'
import { progressGater, unpoolAddress, unpoolPeerId } from './patches/internals.ts'
import { memoryPeerStore } from './patches/memory-peer-store.ts'
import type { LimitListener } from './patches/relay-circuits.ts'
import { completeLifecyclePhases } from './patches/shutdown.ts'
import { withRelayPaths } from './patches/websocket-addresses.ts'
import { RejoinDialer } from './rejoin-dialer.ts'
import { defaultRelay, relayGater, relayListen, relayServer, relayTransport } from './relay.ts'
import { StorePruner, type StorePrunerComponents } from './store-pruner.ts'
import { isPlainWebSocket, withoutPath } from './websocket/address.ts'
import { webSocketTransport } from './websocket/transport.ts'

export interface NetworkOptions {
  identity: Identity
  /** Listen multiaddrs. With `[]`, peers can dial the node only through relays. */
  listen: readonly string[]
  /** Multiaddrs to advertise in place of the listen addresses. */
  announce?: readonly string[] | undefined
  modules?: Libp2pModules | undefined
  /** Enables TCP for listening and dialling. Default true. */
  tcp?: boolean
  /** Listens and dials over QUIC too. Default false. */
  quic?: boolean
  /** Whose Noise and Yamux to use. Default `'built-in'`. */
  implementation?: Implementation | undefined
  /** Default: relay for any peer. */
  relay?: RelayConfig
  /** Enables AutoNAT and hole punching. Default false. */
  nat?: boolean
  /** The pre-shared key of a private network, or the path of its file. */
  privateNetwork?: string | undefined
  /** Default: admit any peer, subject to per-peer and per-subnet limits. */
  gate?: ConnectionGateOptions
  limits?: Partial<HostLimits>
}

const IGNORED =
  "ignored: the peer's gossipsub score is too low after invalid messages, early grafts or undelivered announcements"

export interface Libp2pNetwork extends Network {
  readonly host: Libp2pHost
  readonly routing: KademliaRouting
  readonly libp2p: Libp2p
  readonly peerId: PeerId
  multiaddrs(): Multiaddr[]
}

/**
 * Creates a stopped network; call `network.host.start()` to listen. Throws `ERR_LISTEN` for an invalid listen address.
 *
 * @example
 * const network = await createLibp2pNetwork({ identity: await loadIdentity(), listen: ['/ip4/127.0.0.1/tcp/0'] })
 * await network.host.start()
 */
export async function createLibp2pNetwork(options: NetworkOptions): Promise<Libp2pNetwork> {
  const limits: HostLimits = { ...defaultHostLimits, ...options.limits }
  const { announce = [], modules = {} } = options
  // Only an added transport knows which addresses it supports. `listenCheck` asks it.
  if (!modules.transports?.length) for (const address of options.listen) checkListen(address, options.quic === true)
  const own = new OwnAddresses(announce)
  const relay = options.relay ?? defaultRelay
  const onRelayLimit: LimitListener = (...notice): Promise<void> | undefined => (host as Host).onRelayLimit?.(...notice)
  const nat = new Nat()
  const gate = new ConnectionGate(options.gate)
  const connectionProtector = options.privateNetwork && (await loadProtector(options.privateNetwork))
  const names = new NameResolver((host, ip) => gate.checkDial(host, ip))
  const discovery = new DiscoveryDialer()
  const transports = await transportsOf(options, limits, gate, (peer) => (host as Host).distance?.(peer))
  const services = {
    memoryPeerStore: memoryPeerStore(systemClock),
    // Identify runs once per connection. Gossipsub, the DHT and the relay client ignore a peer for which it timed out.
    identify: shortIdentify(limits.dialTimeout, (protocol): boolean => host.handles(protocol)),
    ping: ping(),
    own: own.service,
    pruner: (components: StorePrunerComponents) => new StorePruner(components, systemClock),
    ...(relay.server && { relay: relayServer(relay, onRelayLimit) }),
    ...(options.nat === true && { nat: nat.service }),
    gossip: gossip(limits, (peer) => gate.refusals(peer)),
    dht: kademlia((peer, error) => gate.refuse(peer, KAD_PROTOCOL, error)),
    dhtLimiterCheck,
    listenCheck: listenCheck(modules.transports?.length ? options.listen : []),
    admission: (components: object) => new CertificateAdmission(components, gate, limits.dialTimeout),
    // After admission, so that its check runs first: admission would hold its stream.
    rejoining: (components: object) => new RejoinDialer(components, gate.gater, limits.dialTimeout),
    // Last, so that it sees every connection: a check that holds one hides it from those listed before it.
    levelCheck: (components: object) => new LevelCheck(components, gate, limits.dialTimeout),
    detours: (components: DetourComponents) => new DetourConnector(components)
  }
  const libp2p = await createLibp2p({
    start: false,
    ...withNullLogger(),
    privateKey: options.identity.privateKey,
    addresses: {
      listen: [...options.listen, ...relayListen(limits)],
      appendAnnounce: [...announce],
      announceFilter: own.filter
    },
    transports: transports.map((create) => (components) => names.attach(create(components as never))),
    peerDiscovery: checkedFactories('peerDiscovery', 'addEventListener', modules.peerDiscovery).map(
      (create) => (components) => discovery.watch(create(components))
    ),
    ...(await connectionLayers(options.implementation ?? 'built-in', limits)),
    connectionGater: { ...relayGater(relay, onRelayLimit), ...gate.gater, ...progressGater },
    ...(connectionProtector && { connectionProtector }),
    connectionManager: {
      maxConnections: limits.connections,
      inboundConnectionThreshold: limits.inboundConnectionsPerSecond,
      maxIncomingPendingConnections: limits.pendingConnections,
      dialTimeout: limits.dialTimeout,
      addressDialTimeout: limits.dialTimeout,
      inboundUpgradeTimeout: limits.dialTimeout,
      inboundStreamProtocolNegotiationTimeout: limits.streamTimeout,
      outboundStreamProtocolNegotiationTimeout: limits.streamTimeout,
      addressSorter: directFirst
    },
    // libp2p's monitor aborts healthy connections under load. The mesh's own pings account for event loop lag.
    connectionMonitor: { enabled: false, abortConnectionOnPingFailure: false },
    services: withServices(services, modules.services, discovery)
  })
  completeLifecyclePhases(libp2p)
  gate.watch(libp2p)
  onIgnored(libp2p.services.gossip, (peer) => gate.refuse(peer, 'gossipsub', new MeshError('ERR_LIMIT', IGNORED)))
  const heard = guardGossip(libp2p.services.gossip, gate)
  pauseIdleHeartbeat(libp2p.services.gossip)
  openStreamsOnDemand(libp2p, libp2p.services.gossip)
  reopenGossipStreams(libp2p, libp2p.services.gossip)
  answerRequestsOnce(libp2p.services.gossip)
  catchUpMeshPeers(libp2p.services.gossip)
  const host = new Libp2pHost(libp2p, options.identity, limits, names)
  const { admission, levelCheck } = libp2p.services
  levelCheck.attach(libp2p, libp2p.services.gossip.protocols)
  libp2p.services.rejoining.attach(libp2p)
  admission.attach(libp2p)
  host.refusalBy = (peer) => admission.refusalBy(peer)
  host.levelRefusal = admission.levelRefusal = (peer) => levelCheck.refusalOf(peer)
  host.forbids = (peer, ip) => !gate.permitsAddress(ip, peer) || admission.forbids(peer)
  discovery.attach(libp2p, (peer) => host.isMember(peer))
  libp2p.services.pruner.onPruned = (peer) => host.forget(peer)
  libp2p.addEventListener('connection:open', ({ detail }) => {
    unpoolPeerId(detail.remotePeer)
    unpoolAddress(detail.remoteAddr)
  })
  host.punch = (peer) => nat.punch(peer)
  nat.onVerdict = (verdict) => host.setReachability(verdict)
  return {
    libp2p,
    gate,
    admission,
    rejoining: libp2p.services.rejoining,
    peerId: options.identity.peerId,
    multiaddrs: () => libp2p.getMultiaddrs(),
    host,
    broadcast: new GossipBroadcast(libp2p, libp2p.services.gossip, limits, (peer) => gate.misconduct(peer), heard),
    routing: new KademliaRouting(libp2p.services.dht, limits)
  }
}

type TransportFactory = (components: never) => Transport

async function transportsOf(
  options: NetworkOptions,
  limits: HostLimits,
  gate: ConnectionGate,
  distance: (peer: string) => number | undefined
): Promise<TransportFactory[]> {
  const { tcp = true, quic = false, nat = false, listen, modules, privateNetwork } = options
  const transports: TransportFactory[] = []
  if (tcp) transports.push(coalescingTcp({ shared: nat, onServer: (server) => gate.guardServer(server) }))
  if (quic) transports.push(await loadQuic(limits))
  transports.push(withRelayPaths(relayTransport(limits, listen.length === 0 || nat, distance)))
  for (const create of checkedFactories('transports', 'dial', modules?.transports)) {
    transports.push(privateNetwork === undefined ? create : (components) => requireProtection(create(components)))
  }
  // A WebSocket applies the address timeout itself, to the first of its several round trips.
  return [
    ...transports.map(withAddressTimeout(limits.addressDialTimeout)),
    await webSocketTransport(listen, { gate, limits })
  ]
}

/** Imported on demand, because most nodes have no pre-shared key. */
async function loadProtector(key: string) {
  const { protectorOf } = await import('./private-network.ts')
  return protectorOf(key)
}

/** Imported on demand, because the package loads a native binary that some systems cannot run. */
async function loadQuic(limits: HostLimits): Promise<TransportFactory> {
  const { quic } = await loadFeature('QUIC', import('@chainsafe/libp2p-quic')).catch((cause: unknown) => {
    if (cause instanceof MeshError) throw cause
    const message =
      `transports.quic needs the native binary of @chainsafe/libp2p-quic, which cannot be loaded on this ${process.platform}-${process.arch} system. ` +
      'Install with optional dependencies and keep phoenix-mesh out of your bundle, or use TCP.'
    throw new MeshError('ERR_CONFIG', message, { cause, details: { key: 'transports.quic' } })
  })
  const { quicTransport } = await import('./quic/transport.ts')
  return quicTransport(quic, limits)
}

function directFirst(a: Address, b: Address): -1 | 0 | 1 {
  return (
    circuitRelayAddressesLast(withoutPath(a.multiaddr), withoutPath(b.multiaddr)) ||
    loopbackAddressLast(a.multiaddr, b.multiaddr) ||
    publicAddressesFirst(a.multiaddr, b.multiaddr) ||
    (Math.sign(rankOf(transportOf(`${a.multiaddr}`)) - rankOf(transportOf(`${b.multiaddr}`))) as -1 | 0 | 1)
  )
}

/** A libp2p service that rejects a listen address without a transport, which libp2p would ignore. */
function listenCheck(listen: readonly string[]) {
  return ({ transportManager }: { transportManager: { getTransports(): Transport[] } }): object => {
    for (const address of listen) {
      if (transportManager.getTransports().some((each) => each.listenFilter([multiaddr(address)]).length > 0)) continue
      throw new MeshError('ERR_LISTEN', `Cannot listen on ${address}: no enabled transport supports it`, {
        details: { address }
      })
    }
    return {}
  }
}

function checkListen(address: string, quic: boolean): void {
  const refuse = (why: string, cause?: unknown): MeshError =>
    new MeshError('ERR_LISTEN', `Cannot listen on ${address}: ${why}`, { cause, details: { address } })
  let parsed: Multiaddr
  try {
    parsed = multiaddr(address)
  } catch (cause) {
    throw refuse('it is not a valid multiaddr', cause)
  }
  if (isPlainWebSocket(parsed)) return
  const parts = parsed.getComponents().map(({ name }) => name)
  const known = quic
    ? /^((ip4|ip6|dns4|dns6|dns) tcp|(ip4|ip6) udp quic-v1)( p2p)?$/
    : /^(ip4|ip6|dns4|dns6|dns) tcp( p2p)?$/
  if (!known.test(parts.join(' '))) throw refuse(`it is not a ${quic ? 'TCP or QUIC' : 'TCP'} address`)
}
