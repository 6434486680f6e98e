/** Combines `join`, `createMesh` and the data folder's mesh file into the configuration of a node. */

import { decodeTicket } from '../../protocols/invitations/codec.ts'
import { MAX_ADDRESSES } from '../../protocols/invitations/constants.ts'
import { optionError } from '../base/core/option-errors.ts'
import type { EnrolmentOptions } from '../security/hosts/enrolment.ts'
import { MESH_MARKER, readMeshFile } from '../security/hosts/mesh-file.ts'
import { FileDisk } from '../storage/file-disk.ts'
import type { Store } from '../storage/types.ts'
import { probePort } from '../system/port-probe.ts'
import { type NodeConfig, type NodeOptions, resolveConfig } from './config/config.ts'
import { parses } from './config/transports.ts'

/** Tickets and firewalls name the issuer's port, so it cannot be a random one. */
const ISSUER_PORT = 4001

export interface MeshSettings {
  /** Without the ticket, because `node.config` is public. */
  readonly config: NodeConfig
  /** Undefined unless the node is in a mesh with tickets. */
  readonly enrolment: EnrolmentOptions | undefined
}

/** `given` is the result of `resolveConfig(options)`. Changes nothing on disk. Rejects with `ERR_CONFIG`. */
export async function meshSettings(options: NodeOptions, given: NodeConfig): Promise<MeshSettings> {
  const { dataDir, join } = given
  const stored = dataDir === undefined ? undefined : await readMeshFile(new FileDisk(dataDir).folder('groups'))
  // For a new host, a blank ticket is a secret that failed to expand. It must not start an open node.
  const ticket = join === undefined || (stored !== undefined && join.trim() === '') ? undefined : decodeTicket(join)
  if (stored === undefined && ticket === undefined && !given.createMesh) return { config: given, enrolment: undefined }
  if (given.security.certificate !== undefined)
    throw optionError(
      'security.certificate',
      'a host of a mesh with tickets gets its own certificate. Remove this setting.'
    )
  if (stored !== undefined && ticket !== undefined && ticket.issuer !== stored.issuer) {
    const problem = stored.issuer === undefined ? 'is the issuer of a mesh' : 'belongs to another mesh than the ticket'
    throw optionError('join', `the data folder ${dataDir} ${problem}. Use a new folder, or leave the ticket out.`)
  }

  const issuer = (stored ?? ticket)?.issuer
  const known = new Set([...(ticket?.addresses ?? []), ...(stored?.addresses ?? [])])
  const addresses = [...known].filter((address) => parses(`${address}/p2p/${issuer}`)).slice(0, MAX_ADDRESSES)
  const port = issuer === undefined ? ISSUER_PORT : 0
  // Only members are served, so the node can listen on every interface, which gives it direct paths.
  const everywhere = given.listen.map((address) => address.replace(/127\.0\.0\.1\/(\w+)\/0/, `0.0.0.0/$1/${port}`))
  const config = resolveConfig({
    ...options,
    join: undefined,
    name: options.name ?? stored?.name,
    listen: options.listen ?? stored?.listen ?? everywhere,
    announce: options.announce ?? (options.listen === undefined ? stored?.announce : undefined),
    nat: options.nat ?? true
  })
  const { name, listen, announce } = config
  const mesh = issuer === undefined ? { name, addresses, listen, announce } : { ...stored, name, addresses, issuer }
  const bootstrap = [...config.bootstrap, ...addresses.map((address) => `${address}/p2p/${issuer}`)]
  return {
    config: { ...config, bootstrap, listen: await withFormerPort(listen, stored?.port) },
    enrolment: { mesh, ticket }
  }
}

/** Prefers the former port to a random one, because tickets and the memories of peers lead there. */
async function withFormerPort(listen: readonly string[], port: number | undefined): Promise<readonly string[]> {
  const host = /^\/ip4\/([\d.]+)\/tcp\/0$/.exec(listen[0] ?? '')?.[1]
  if (host === undefined || port === undefined || listen.join().includes(`/tcp/${port}`)) return listen
  const isFree = (await probePort({ host, transport: 'tcp', port })) === undefined
  return isFree ? listen.with(0, `/ip4/${host}/tcp/${port}`) : listen
}

/** Keeps a node that should admit only invited hosts from starting as an open one. Throws `ERR_CONFIG`. */
export function assertOutsideMesh({ join, createMesh }: NodeConfig, store: Store): void {
  if (join !== undefined || createMesh)
    throw optionError(createMesh ? 'createMesh' : 'join', 'tickets need a real network. Use createNode().')
  if (store.version(MESH_MARKER) === 0) return
  const remedy = 'Start the issuer with --create-mesh, and any other host with --join and a ticket, even a used one.'
  throw optionError('dataDir', `the folder belongs to a mesh with tickets, but has lost groups/mesh. ${remedy}`)
}
