/** `phoenix doctor` checks of listen ports, reachability and bootstrap peers. */

import type { Ping } from '@libp2p/ping'
import { multiaddr } from '@multiformats/multiaddr'
import { MeshError } from '../../../protocols/errors.ts'
import { plural } from '../../base/plural.ts'
import type { Reachability } from '../../base/ports.ts'
import { bootstrapFile } from '../../membership/bootstrap.ts'
import { targetOf } from '../../network/websocket/address.ts'
import type { NodeConfig } from '../../node/config/config.ts'
import { type Endpoint, probePort } from '../../system/port-probe.ts'
import { askRunningNode } from './running-node.ts'
import { type Check, type Finding, failure, ok, reasonOf, warning } from './types.ts'

/** Per bootstrap peer. */
const DIAL_TIMEOUT_MS = 5_000
/** A proxy, TLS and the HTTP upgrade add round trips. */
const WEBSOCKET_TIMEOUT_MS = 10_000
const REMEDY = 'check that the node is running, its port is open, and its PeerId matches the one after /p2p/'
const WEBSOCKET_REMEDY =
  "check the URL, this host's HTTPS_PROXY and NO_PROXY, and the reverse proxy in front of the node"

/** Part of the running node's reply to `info`. */
interface Running {
  readonly multiaddrs: readonly string[]
  readonly reachability?: Reachability
  /** Its bootstrap addresses or file. */
  readonly bootstrap: readonly string[]
}

/** Checks that each port is free or used by this data folder's node. */
export const ports: Check = async ({ listen, announce = [], dataDir }) => {
  const running = await runningNode(dataDir)
  // A node with `announce` does not report its listen addresses.
  const held = running !== undefined && announce.length > 0 ? listen : (running?.multiaddrs ?? [])
  return Promise.all(listen.map((address) => port(address, held)))
}

async function port(address: string, held: readonly string[]): Promise<Finding> {
  const endpoint = endpointOf(address)
  const { transport, port } = endpoint
  const check = `port ${port}`
  if (port !== 0 && held.some((other) => `${other}/`.includes(`/${transport}/${port}/`)))
    return ok(check, "in use by this data folder's node")
  const code = await probePort(endpoint)
  if (code === undefined) return ok(check, port === 0 ? 'the system chooses one' : `${address} is free`)
  if (code === 'EADDRINUSE')
    return failure(
      check,
      `${address} is in use`,
      `stop the program that uses it (ss -l${transport[0]}np 'sport = :${port}'), or change --listen`
    )
  if (code === 'EACCES') return failure(check, `this user may not listen on ${address}`, 'choose a port above 1023')
  return failure(
    check,
    `cannot listen on ${address} (${code})`,
    'listen on an address of this machine, for example /ip4/0.0.0.0/tcp/4001'
  )
}

function endpointOf(address: string): Endpoint {
  const [host, transport] = multiaddr(address).getComponents()
  const name = transport?.name === 'udp' ? 'udp' : 'tcp'
  return { host: host?.value ?? '', transport: name, port: Number(transport?.value ?? 0) }
}

/** Reports the AutoNAT result of the running node, if `nat` is enabled. */
export const reachability: Check = async ({ dataDir }) => {
  const known = (await runningNode(dataDir))?.reachability
  if (known === undefined) return []
  if (known.reachable) return [ok('reachability', `peers can dial this node at ${known.addresses.join(', ')}`)]
  const remedy = 'to accept direct connections, forward the listen port on the router'
  return [warning('reachability', 'no peer could dial this node: others reach it through relays', remedy)]
}

function runningNode(dataDir: string | undefined): Promise<Running | undefined> {
  return askRunningNode(dataDir, 'info')
}

/** Dials each bootstrap peer from a temporary node, which checks its address, handshake and PeerId. */
export const bootstrap: Check = async (config, signal, enrolment) => {
  let addresses: string[]
  try {
    addresses = await addressesOf(config)
  } catch (error) {
    return [failure('bootstrap', reasonOf(error), 'correct the --bootstrap file: one multiaddr per line')]
  }
  // The issuer would log the temporary node as a stranger.
  const hasJoined = enrolment !== undefined && (await askRunningNode<unknown[]>(config.dataDir, 'peers'))?.length
  if (addresses.length === 0 || hasJoined) return [await runningBootstrap(config.dataDir)]
  const { createNode } = await import('../../node/create.ts')
  const { tcp, quic, implementation } = config.transports
  const { certificate, clockSkew } = config.security
  const options = {
    name: 'phoenix-doctor',
    logger: false as const,
    listen: [],
    transports: { tcp, quic, implementation },
    privateNetwork: config.privateNetwork,
    security: { certificate, clockSkew }
  }
  const created = await createNode(options).catch((error: Error) => error)
  if (created instanceof Error)
    return [failure('bootstrap', `no node can start to dial it (${reasonOf(created)})`, 'correct that option')]
  await using node = created
  const refusals = new Map<string, string>()
  const otherLevels = new Map<string, string>()
  void (async () => {
    for await (const event of node.events()) {
      if (event.kind === 'admission-refused') refusals.set(event.peer, event.message)
      if (event.kind === 'refused' && 'code' in event && event.code === 'ERR_INCOMPATIBLE')
        otherLevels.set(event.peer, event.message)
    }
  })()
  const dial = async (address: string): Promise<Finding> => {
    const isWebSocket = targetOf(multiaddr(address)) !== undefined
    const bound = AbortSignal.any([signal, AbortSignal.timeout(isWebSocket ? WEBSOCKET_TIMEOUT_MS : DIAL_TIMEOUT_MS)])
    try {
      const connection = await node.libp2p.dial(multiaddr(address), { signal: bound })
      // A peer that checks certificates answers no ping before it has admitted this node.
      await (node.libp2p.services['ping'] as Ping).ping(connection.remotePeer, { signal: bound }).catch(() => {})
      const otherLevel = otherLevels.get(connection.remotePeer.toString())
      if (otherLevel !== undefined) return failure('bootstrap', `${address}: ${otherLevel}`, 'see docs/upgrading.md')
      const refusal = refusals.get(connection.remotePeer.toString())
      // A mesh with tickets refuses the temporary node, which is not this host.
      if (refusal !== undefined && enrolment === undefined)
        return failure('bootstrap', refusal, 'correct security.certificate')
      // Concurrent dials of one peer share a connection.
      if (enrolment !== undefined) return ok('bootstrap', `the mesh answers at ${connection.remoteAddr}`)
      return ok('bootstrap', `${address} answers as ${connection.remotePeer}`)
    } catch (error) {
      const reason =
        error instanceof AggregateError ? [...new Set(error.errors.map(reasonOf))].join('; ') : reasonOf(error)
      return failure('bootstrap', `${address} does not answer (${reason})`, isWebSocket ? WEBSOCKET_REMEDY : REMEDY)
    }
  }
  const findings = await Promise.all(addresses.map(dial))
  // A ticket holds the issuer's addresses for every kind of network, and one is enough.
  const reached = findings.filter(({ status }) => status === 'ok')
  return enrolment !== undefined && reached.length > 0 ? reached.slice(0, 1) : findings
}

/** The running node may have been started with other flags. Its peers show whether it has joined. */
async function runningBootstrap(dataDir: string | undefined): Promise<Finding> {
  const running = await runningNode(dataDir)
  if (running === undefined || running.bootstrap.length === 0) {
    return ok('bootstrap', 'none: this node is the first of its mesh')
  }
  const peers = (await askRunningNode<unknown[]>(dataDir, 'peers')) ?? []
  const sees = `sees ${plural(peers.length, 'other node')}`
  const found = `the running node was started with ${running.bootstrap.join(', ')} and ${sees}`
  if (peers.length > 0) return ok('bootstrap', found)
  return warning('bootstrap', found, 'pass the same --bootstrap to this command, which then dials each address')
}

async function addressesOf({ bootstrap, bootstrapFile: file }: NodeConfig): Promise<string[]> {
  const inFile = file === undefined ? [] : await bootstrapFile(file)()
  for (const address of inFile) checkAddress(address, file!)
  return [...bootstrap, ...inFile]
}

function checkAddress(address: string, file: string): void {
  try {
    multiaddr(address)
  } catch (cause) {
    throw new MeshError('ERR_BOOTSTRAP', `${file} has a line that is not a multiaddr: ${address}`, { cause })
  }
}
