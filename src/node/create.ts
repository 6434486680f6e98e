import { MeshError } from '../../protocols/errors.ts'
import { heapProblem } from '../base/decode-budget.ts'
import type { Disk } from '../base/ports.ts'
import { IDENTITY_FILE, loadIdentity, seedOf } from '../network/crypto/identity.ts'
import { createLibp2pNetwork } from '../network/network.ts'
import { openRules } from '../security/authorization/rules.ts'
import type { EnrolmentOptions } from '../security/hosts/enrolment.ts'
import { HostKey } from '../security/keys/host-key.ts'
import { FileDisk } from '../storage/file-disk.ts'
import { lockFolder } from '../storage/folder/folder-lock.ts'
import { systemClock } from '../system/clock.ts'
import { protectEntries } from '../system/control/ownership.ts'
import { busyTime } from '../system/load.ts'
import { systemRng } from '../system/random.ts'
import { udp } from '../system/udp.ts'
import { tracingEnvironment } from '../telemetry/environment.ts'
import { assemble } from './assemble.ts'
import { serveCommands } from './commands.ts'
import { type NodeOptions, resolveConfig } from './config/config.ts'
import { withDefaultLogger } from './event-log.ts'
import { gatewaysOf } from './gateways.ts'
import { meshSettings } from './mesh-settings.ts'
import type { Node } from './node.ts'
import { openTracer } from './open-tracer.ts'
import type { Platform } from './platform.ts'

/**
 * Creates and starts a node, which hosts agents and connects them to the mesh.
 *
 * Rejects with `ERR_CONFIG` if an option is invalid or another process is using `dataDir`. Can also reject with
 * `ERR_IDENTITY`, `ERR_STORAGE`, `ERR_CORRUPT` or `ERR_LISTEN`.
 *
 * @example
 * await using node = await createNode({ name: 'edge-7', bootstrap: ['/ip4/192.0.2.5/tcp/4001/p2p/12D3KooW…'] })
 * await node.ready()
 * const planner = await node.agent('planner')
 * const reply = await planner.request('worker', { job: 7 }, { type: 'plan.make' })
 */
export function createNode(options: NodeOptions = {}): Promise<Node> {
  return createNodeOn(options, (disk) => disk)
}

/** Like `createNode`, but `/readyz` fails while `isLoading` returns true. The CLI loads its agents in that time. */
export function createLoadingNode(options: NodeOptions, isLoading: () => boolean): Promise<Node> {
  return createNodeOn(options, (disk) => disk, isLoading)
}

/** Like `createNode`, but wraps the disk. Tests use this to discard unsynced writes. */
export async function createNodeOn(
  options: NodeOptions,
  through: (disk: Disk) => Disk,
  isLoading?: () => boolean
): Promise<Node> {
  if (process.versions.bun !== undefined) {
    const cause = `Bun ${process.versions.bun} cannot run a node, which needs the ChaCha20-Poly1305 cipher and the sockets of Node.js.`
    throw new MeshError('ERR_UNSUPPORTED', `${cause} Run the program with Node.js, or use the HTTP gateway from Bun.`)
  }
  const given = resolveConfig(options)
  // Not part of `resolveConfig`, because commands with a smaller heap than the node's read the same settings.
  const problem = heapProblem(given.limits.decodedBytes)
  if (problem !== undefined) throw new MeshError('ERR_CONFIG', problem, { details: { key: 'limits.decodedBytes' } })
  const { passphrase, ...security } = given.security
  const { authority } = given
  const rules = typeof authority === 'string' ? await openRules(authority) : undefined
  const tracing = options.observability?.tracing
  const otel = tracing && tracingEnvironment(tracing, process.env, (message) => process.emitWarning(message))
  if (given.dataDir !== undefined) await protectEntries(given.dataDir, [IDENTITY_FILE, 'store', 'groups'])
  const identity = await loadIdentity(given.dataDir, passphrase)
  const { enrolment, ...settings } = await meshSettings(options, given)
  // `node.config` is public, and the passphrase is no longer needed.
  const config = { ...settings.config, security: { ...security, passphrase: undefined } }
  const logging = withDefaultLogger(config, config.name ?? identity.peer.slice(-8))
  const network = await createLibp2pNetwork({
    identity,
    listen: config.listen,
    announce: config.announce,
    modules: config.libp2p,
    relay: config.relay,
    nat: config.nat,
    privateNetwork: config.privateNetwork,
    gate: config.security.connections,
    tcp: config.transports.tcp,
    implementation: config.transports.implementation,
    quic: config.transports.quic,
    limits: {
      windowBudgetBytes: config.limits.windowBudgetBytes,
      failureTimeout: config.limits.failureTimeout,
      streamTimeout: Math.max(config.limits.handshakeTimeout, config.limits.readTimeout),
      quicIdleTimeout: config.quic.idleTimeout,
      quicKeepAlive: config.quic.keepAlive
    }
  })
  const { dataDir, limits } = config
  const gateways = await gatewaysOf(config, systemRng)
  const tracer = await openTracer(config, { network, clock: systemClock, rng: systemRng }, otel)
  const platform = {
    tracer,
    network,
    gateways,
    rules,
    roles: (enrolment ?? security.certificate) && (await import('../security/roles/roles.ts')).Roles,
    enrol: enrolment && (await loadEnrolment(enrolment)),
    datagrams: udp,
    clock: systemClock,
    rng: systemRng,
    busy: busyTime,
    memory: process.memoryUsage.rss,
    logging,
    isLoading,
    // `phoenix start` opens the control socket itself, and answers once it has loaded its agents.
    control:
      dataDir === undefined || isLoading
        ? undefined
        : (node: Node) => serveCommands(dataDir, node, limits.decodedBytes),
    identity: new HostKey(seedOf(identity))
  }
  if (dataDir === undefined) return assemble(config, platform, network.libp2p)
  const folder = through(new FileDisk(dataDir))
  const disks = { disk: folder.folder('store'), marks: folder.folder('groups') }
  const backup: Platform['backup'] = async (path, options) =>
    (await import('./data-folder.ts')).backupData(dataDir, path, options)
  return assemble(config, { ...platform, ...disks, backup, claim: () => lockFolder(dataDir) }, network.libp2p)
}

async function loadEnrolment(options: EnrolmentOptions): Promise<Platform['enrol']> {
  const { Enrolment } = await import('../security/hosts/enrolment.ts')
  return (components) => new Enrolment(options, components)
}
