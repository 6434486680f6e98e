/**
 * Admission: decides whether a message or request goes to an instance now, and otherwise what it has to wait for. Every
 * attempt of every send path starts here. The paths differ only in how they wait, and for how long.
 */

import type { LinkTable } from '../links/link-table.ts'
import type { Template } from '../messaging/options/templates.ts'
import type { RouteConstraints } from '../routing/core/route-constraints.ts'
import type { Router } from '../routing/core/router.ts'
import type { Member } from '../routing/core/target-group.ts'
import type { Resolver } from '../routing/resolver.ts'
import { isReplicated, limitTypeOf } from './sender/pools/waiting-item.ts'

export interface AdmissionComponents {
  readonly router: Router
  readonly resolver: Resolver
  readonly links: Pick<LinkTable, 'iteration'>
}

/** A `message` has attempts, which `AttemptRunner` follows. An `at-most-once` message has no concurrency limit. */
export type ItemKind = 'at-most-once' | 'message' | 'request'

/** Why no instance can take an item now. */
export type Obstacle =
  /** An instance would take it, but is at its concurrency limit or has earlier items waiting. */
  | 'throttled'
  /** The agent is placed, and is between two hosts. */
  | 'between-hosts'
  /** Its type or key needs an instance that has left the router while its host is reconnecting. */
  | 'instance-lost'
  /** Every matching instance is on a host that is reconnecting. */
  | 'reconnecting'
  /** No matching instance is known, but this node has not joined the mesh. */
  | 'not-joined'
  /** No matching instance is known, or all their circuits are open. A lookup may find another one. */
  | 'not-found'

/**
 * Chooses the instance for an attempt, without waiting or allocating. A choice counts as a probe of a half-open circuit.
 *
 * `wanted` holds the caller's constraints. `route` narrows them to the instances that should get this attempt.
 */
export function admit(
  { router, resolver, links }: AdmissionComponents,
  kind: ItemKind,
  template: Template,
  wanted: RouteConstraints | undefined,
  route: RouteConstraints | undefined
): Member | Obstacle {
  const { name } = template
  // The leader of a replicated job gives it to another worker instead of waiting for a particular host.
  if (resolver.absent.needsLost(template, wanted) && !isReplicated(template)) {
    // A message waits in the same queue for a host's return and for its replacement.
    return kind !== 'message' && resolver.placed.lacksHost(name, wanted) ? 'between-hosts' : 'instance-lost'
  }
  const type = limitTypeOf(template)
  const now = links.iteration.monotonic
  const isLimited = kind !== 'at-most-once'
  const member = router.choose(name, type, now, route, isLimited)
  if (member !== undefined) return member
  if (isLimited && router.throttled(name, type, now, route)) return 'throttled'
  if (resolver.placed.lacksHost(name, wanted)) return 'between-hosts'
  if (resolver.awaitsReturn(name, route, template.operation)) return 'reconnecting'
  // The leader of a replicated job has a quorum, and waits for workers without a limit.
  return resolver.awaitsJoin(name, wanted) && !isReplicated(template) ? 'not-joined' : 'not-found'
}
