import { createSocket } from 'node:dgram'
import { createServer } from 'node:net'
import { multiaddr } from '@multiformats/multiaddr'
import { MeshError } from '../../../protocols/errors.ts'
import type { NodeConfig } from '../../node/config/config.ts'
import { connectControl } from '../../runtime/control/client.ts'
import { bootstrapFile } from '../../runtime/membership/bootstrap.ts'
import type { Reachability } from '../../runtime/ports.ts'
import { type Check, type Finding, failure, ok, reasonOf, warning } from './types.ts'

/** ms for one bootstrap peer. A guess: a slow handshake over a slow line. */
const DIAL_TIMEOUT = 5_000

interface Endpoint {
  readonly host: string
  readonly transport: 'tcp' | 'udp'
  readonly port: number
}

/** What the node of this data folder says of itself. */
interface Running {
  readonly multiaddrs: readonly string[]
  readonly reachability?: Reachability
}

/** Ports are free, or held by the node of this data folder. */
export const ports: Check = async ({ listen, dataDir }) => {
  const held = (await runningNode(dataDir))?.multiaddrs ?? []
  return Promise.all(listen.map((address) => port(address, held)))
}

async function port(address: string, held: readonly string[]): Promise<Finding> {
  const endpoint = endpointOf(address)
  const { transport, port } = endpoint
  const check = `port ${port}`
  if (port !== 0 && held.some((other) => other.includes(`/${transport}/${port}/`)))
    return ok(check, 'held by the node that runs here')
  const code = await bind(endpoint)
  if (code === undefined) return ok(check, port === 0 ? 'the system chooses one' : `${address} is free`)
  if (code === 'EADDRINUSE')
    return failure(
      check,
      `${address} is taken`,
      `end the program that has it (ss -l${transport[0]}np 'sport = :${port}'), or --listen elsewhere`
    )
  if (code === 'EACCES') return failure(check, `${address} is not allowed to this user`, 'choose a port above 1023')
  return failure(
    check,
    `${address} cannot be had (${code})`,
    'listen on an address of this machine, for example /ip4/0.0.0.0/tcp/4001'
  )
}

/** Resolves with the code of the error, if there was one. */
function bind({ host, transport, port }: Endpoint): Promise<string | undefined> {
  return new Promise((resolve) => {
    const failed = (error: NodeJS.ErrnoException): void => resolve(error.code ?? error.message)
    if (transport === 'udp') {
      const socket = createSocket(host.includes(':') ? 'udp6' : 'udp4').once('error', failed)
      socket.bind({ port, address: host, exclusive: true }, () => socket.close(() => resolve(undefined)))
      return
    }
    const server = createServer().once('error', failed)
    server.listen({ host, port, exclusive: true }, () => server.close(() => resolve(undefined)))
  })
}

function endpointOf(address: string): Endpoint {
  const [host, transport] = multiaddr(address).getComponents()
  const name = transport?.name === 'udp' ? 'udp' : 'tcp'
  return { host: host?.value ?? '', transport: name, port: Number(transport?.value ?? 0) }
}

/** With `nat`: what peers found when they tried to dial the node that runs here. */
export const reachability: Check = async ({ dataDir }) => {
  const known = (await runningNode(dataDir))?.reachability
  if (known === undefined) return []
  if (known.reachable) return [ok('reachability', `peers can dial this node at ${known.addresses.join(', ')}`)]
  const remedy = 'to be dialled directly, forward the port that it listens on in the router'
  return [warning('reachability', 'no peer could dial this node: others reach it through relays', remedy)]
}

async function runningNode(dataDir: string | undefined): Promise<Running | undefined> {
  if (dataDir === undefined) return undefined
  try {
    await using client = await connectControl(dataDir)
    return (await client?.call('info', {}, AbortSignal.timeout(2_000))) as Running | undefined
  } catch {
    return undefined
  }
}

/** Each bootstrap peer is dialled by a node that listens nowhere: address, handshake and PeerId are checked in one go. */
export const bootstrap: Check = async (config, signal) => {
  let addresses: string[]
  try {
    addresses = await addressesOf(config)
  } catch (error) {
    return [failure('bootstrap', reasonOf(error), 'correct the file of --bootstrap: one multiaddr a line')]
  }
  if (addresses.length === 0) return [ok('bootstrap', 'none: this node is the first of its mesh')]
  const { createNode } = await import('../../node/create.ts')
  const { tcp, quic } = config.transports
  await using node = await createNode({ name: 'phoenix-doctor', logger: false, listen: [], transports: { tcp, quic } })
  const dial = async (address: string): Promise<Finding> => {
    const bound = AbortSignal.any([signal, AbortSignal.timeout(DIAL_TIMEOUT)])
    try {
      const { remotePeer } = await node.libp2p.dial(multiaddr(address), { signal: bound })
      return ok('bootstrap', `${address} answers as ${remotePeer}`)
    } catch (error) {
      const remedy = 'is the node there running, its port open, and its PeerId the one after /p2p/?'
      return failure('bootstrap', `${address} does not answer (${reasonOf(error)})`, remedy)
    }
  }
  // Awaited here: the node is gone when this function returns.
  return await Promise.all(addresses.map(dial))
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
    throw new MeshError('ERR_BOOTSTRAP', `${file} has a line that is no multiaddr: ${address}`, { cause })
  }
}
