/** Wires membership and the overlay. */

import type { LinkTable } from '../../links/link-table.ts'
import { bootstrapFile } from '../../membership/bootstrap.ts'
import { createMembership } from '../../membership/create.ts'
import type { MembershipDriver } from '../../membership/types.ts'
import { OverlayDriver } from '../../overlay/overlay.ts'
import type { NodeContext } from './node-context.ts'

/** Creates the membership service. `name` is this node's display name. */
export function createView({ config, world, emit }: NodeContext, links: LinkTable, name: string): MembershipDriver {
  const { limits, bootstrap, bootstrapFile: file, region, zone } = config
  const { network, clock, rng } = world
  return createMembership({
    host: network.host,
    links,
    clock,
    rng,
    emit,
    self: { name, region, zone },
    report: (error) => emit({ kind: 'bootstrap-failed', code: error.code, message: error.message }),
    options: {
      bootstrap: file === undefined ? bootstrap : bootstrapFile(file),
      failureTimeout: limits.failureTimeout,
      maxMembers: limits.members,
      fullMeshLimit: config.overlay === 'auto' ? limits.fullMesh : limits.members
    }
  })
}

export function createOverlay(
  { config, world, emit }: NodeContext,
  links: LinkTable,
  membership: MembershipDriver
): OverlayDriver {
  const { network, clock, rng } = world
  const { host, broadcast } = network
  const { overlay: options, limits } = config
  return new OverlayDriver({ host, broadcast, clock, rng, links, membership, options, fullMesh: limits.fullMesh, emit })
}
