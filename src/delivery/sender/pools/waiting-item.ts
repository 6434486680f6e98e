/** What the sender's queues know about a message or request that waits for a worker. */

import { urgencyOf } from '../../../../protocols/point-to-point/messages.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import type { Party } from '../../../routing/core/outlier-detector.ts'
import type { RouteConstraints } from '../../../routing/core/route-constraints.ts'
import type { Router } from '../../../routing/core/router.ts'
import type { BacklogEntry } from '../../core/backlog.ts'

export interface WaitingItem extends BacklogEntry, Party {
  readonly template: Template
  /** When it was submitted, in monotonic ms. */
  readonly since: number
  /** Restricts the workers that may take it. */
  readonly wanted: RouteConstraints | undefined
  /** The nodes whose handler has failed it. */
  readonly failedOn: readonly string[] | undefined
  /** See `Charges`. */
  readonly lastOn?: string | undefined
  /** Counts from 1. An attempt that certainly did not start is not counted. */
  readonly attempts: number
  /** It waits while its pool is failing. */
  readonly mayBeHeld?: boolean
  /** Set for an exactly-once message that only one node may take: whether that node has a data folder. */
  readonly boundTo?: 'persistent' | 'ephemeral' | undefined
}

/** The item's constraints, narrowed to the workers that should get it. A total order stays with one instance. */
export function routeOf(router: Router, item: WaitingItem, now: number): RouteConstraints | undefined {
  const { template, wanted, failedOn, lastOn } = item
  return template.group === undefined ? router.narrow(template, now, wanted, failedOn, undefined, lastOn) : wanted
}

export function isRepeatable({ durable, policy }: Template): boolean {
  return durable || policy.maxRetries > 0
}

export function isReplicated({ attributes }: Template): boolean {
  return attributes.guarantee?.job !== undefined
}

export function hasFailed({ failedOn, lastOn }: WaitingItem): boolean {
  return lastOn !== undefined || Boolean(failedOn?.length)
}

/** Whether an instance that may take the item handles its type, as far as this node knows. */
export function isHandled(router: Router, item: WaitingItem, now: number): boolean {
  const { template, wanted } = item
  const owner =
    template.group === undefined || wanted?.peer ? undefined : router.group(template.name)?.owner(wanted?.key ?? '')
  return router.handles(template, now, owner === undefined ? wanted : { instance: owner.instance })
}

/** The type whose concurrency limit a message uses. Low items have their own, so that no other item waits behind them. */
export function limitTypeOf({ attributes, flow, lane }: Template): string {
  return lane === 'bulk' && urgencyOf(attributes) === 'low' ? flow : attributes.type
}

/** Rises with the priority. Items in causal order all have that of a normal one. */
export function urgencyRankOf({ attributes }: Template): number {
  return ['low', undefined, 'high', 'critical'].indexOf(urgencyOf(attributes))
}

/** Identifies the items of one pattern, agent, type and urgency. */
export function flowKeyOf({ attributes, flow }: Template): string {
  return `${attributes.guarantee?.job === undefined ? attributes.routing?.pattern : 'job'}\0${flow}`
}

/**
 * Derives the templates of reservations or queries. They have their item's attributes and protection, so the worker judges
 * both by the same rules. The results are cached, because links intern attribute sets by identity.
 */
export function addressedTo(instance: string): (template: Template) => Template {
  const cache = new WeakMap<Template, Template>()
  return (template) => {
    let derived = cache.get(template)
    if (derived === undefined) {
      const routing = { ...template.attributes.routing, instance }
      derived = { ...template, attributes: { ...template.attributes, routing, datacontenttype: undefined } }
      cache.set(template, derived)
    }
    return derived
  }
}
