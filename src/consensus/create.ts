/** Builds the consensus feature from the node's options and components. */

import { type Limits, maxFrameOf } from '../base/limits.ts'
import type { Disk } from '../base/ports.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import type { Store } from '../storage/types.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { type CallAuthorizers, callRefusal } from './call-authorization.ts'
import { sizeRefusal } from './call-size.ts'
import type { ControlPlaneSettings } from './control-plane/control-plane.ts'
import { CONTROL_PLANE } from './control-plane/names.ts'
import type { GroupEvent } from './events.ts'
import { ConsensusGroups } from './groups.ts'

interface Options {
  limits: Limits
  controlPlane: ControlPlaneSettings
  bootstrap: readonly string[]
  bootstrapFile: string | undefined
}

interface Components
  extends FeatureContext<GroupEvent>,
    Pick<
      ConstructorParameters<typeof ConsensusGroups>[0],
      'mayHave' | 'placedHosts' | 'closings' | 'directory' | 'replicaOptions'
    > {
  links: LinkTable
  membership: MembershipDriver
  authority: Authorizer
  mayPublish: CallAuthorizers['mayPublish']
  /** The local agents. */
  registry: Iterable<{ name: string; instance: string }>
  store: () => Store
  marks: Disk | undefined
}

/** Creates the node's consensus groups, and applies the access rules to their voters and clients. */
export function createConsensus(options: Options, components: Components): ConsensusGroups {
  const { limits, controlPlane, bootstrap, bootstrapFile } = options
  const { host, authority, registry } = components
  return new ConsensusGroups({
    ...components,
    self: host.peer,
    levelRefusal: (peer) => host.levelRefusal?.(peer),
    settings: controlPlane,
    hasBootstrap: bootstrap.length > 0 || bootstrapFile !== undefined,
    mayVote: (peer) => authority.checkHost('vote', peer, CONTROL_PLANE) === undefined,
    mayStandBy: () => authority.checkOwn('vote', CONTROL_PLANE) === undefined,
    maxFrame: maxFrameOf(limits),
    admits: (peer, group) => authority.refusalOfHost('vote', peer, group) === undefined,
    refusal: (peer, group, call) => sizeRefusal(call, limits) ?? callRefusal(components, peer, group, call),
    refusalOfOwn: (action, group) => authority.refusalOfOwn(action, group),
    hasAgent: ({ name, instance }) => [...registry].some((one) => one.name === name && one.instance === instance)
  })
}
