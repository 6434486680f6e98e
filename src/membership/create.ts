/** Builds the membership service from the node's options and components. */

import type { Limits } from '../base/limits.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { bootstrapFile } from './bootstrap.ts'
import { MembershipDriver } from './driver.ts'
import type { DuplicateIdentityEvent } from './types.ts'

const FIXED_PORT = /\/(tcp|udp)\/[1-9]/

interface Config {
  name: string
  region: string | undefined
  zone: string | undefined
  listen: readonly string[]
  dataDir: string | undefined
  bootstrap: readonly string[]
  bootstrapFile: string | undefined
  libp2p?: { peerDiscovery?: readonly unknown[] | undefined } | undefined
  /** Only `'auto'` limits the size of the full mesh. */
  overlay: 'auto' | object
  limits: Limits
}

interface Components
  extends FeatureContext<DuplicateIdentityEvent | { kind: 'bootstrap-failed'; code: string; message: string }> {
  links: LinkTable
}

/** Creates the membership service and registers its protocol. It stays idle until `start`. */
export function createMembership(config: Config, { host, links, clock, rng, emit }: Components): MembershipDriver {
  const { name, region, zone, bootstrap, bootstrapFile: file, limits } = config
  return new MembershipDriver({
    host,
    links,
    clock,
    rng,
    emit,
    self: { name, region, zone },
    report: (error) => emit({ kind: 'bootstrap-failed', code: error.code, message: error.message }),
    options: {
      bootstrap: file === undefined ? bootstrap : async () => [...bootstrap, ...(await bootstrapFile(file)())],
      hasDiscovery: (config.libp2p?.peerDiscovery?.length ?? 0) > 0,
      mayHaveForgotten: config.dataDir === undefined && config.listen.some((address) => FIXED_PORT.test(address)),
      failureTimeout: limits.failureTimeout,
      maxMembers: limits.members,
      fullMeshLimit: config.overlay === 'auto' ? limits.fullMesh : limits.members
    }
  })
}
