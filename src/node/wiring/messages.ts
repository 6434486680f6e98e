/** Wires message encoding, causal ordering and name resolution. */

import { IdSource } from '../../../protocols/envelope/id.ts'
import { RUNTIME } from '../../../protocols/framing/constants.ts'
import { CausalDriver } from '../../causality/driver.ts'
import type { Directory } from '../../directory/types.ts'
import type { LinkTable } from '../../links/link-table.ts'
import type { MembershipDriver } from '../../membership/types.ts'
import { Compressor } from '../../messaging/compressor.ts'
import { DataFormats } from '../../messaging/data-formats.ts'
import { MessageBuilder } from '../../messaging/message-builder.ts'
import type { Router } from '../../routing/core/router.ts'
import type { ForeignTable } from '../../routing/foreign-hosts.ts'
import { Resolver } from '../../routing/resolver.ts'
import type { Claims } from '../../routing/route-sync.ts'
import type { Distance } from '../../selection/core/distance.ts'
import type { Counters } from '../../telemetry/core/counters.ts'
import { COMPRESSIONS, type NodeContext } from './node-context.ts'

export function createMessageBuilder(
  { config, world }: NodeContext,
  { turn }: LinkTable,
  distance: (peer: string) => Distance
): MessageBuilder {
  const { formats, formatFor: rules, compression, debug, limits } = config
  const compressions = compression ? COMPRESSIONS : []
  const writing = new DataFormats({ formats, compressions, runtime: RUNTIME, rules, debug })
  return new MessageBuilder(
    new IdSource(world.rng.bytes(8)),
    turn,
    writing,
    new Compressor(distance),
    limits.messageBytes
  )
}

export function createOrder(
  { config, world, emit }: NodeContext,
  links: LinkTable,
  membership: MembershipDriver
): CausalDriver {
  const { causalGapTimeout: gapTimeout, causalWaiting: waiting, causalWaitingBytes: waitingBytes } = config.limits
  const { network, clock } = world
  const limits = { gapTimeout, waiting, waitingBytes }
  return new CausalDriver({ self: network.host.peer, clock, links, membership, limits, emit })
}

interface ResolverComponents {
  router: Router
  membership: MembershipDriver
  directory: Directory
  counters: Counters
  foreign: ForeignTable
  claims: Pick<Claims, 'mayHost'>
  unauthorizedHosts: (name: string) => number
}

export function createResolver({ config, world }: NodeContext, { counters, ...parts }: ResolverComponents): Resolver {
  const { network, clock } = world
  const throttled = (): void => {
    counters.throttled++
  }
  return new Resolver({ ...parts, clock, host: network.host, resolveTimeout: config.limits.resolveTimeout, throttled })
}
