/** Connects the `spill-to-disk` and `redirect` overflow strategies of subscriptions to storage and delivery. */

import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { optionsFor } from '../../base/core/protection.ts'
import type { Limits } from '../../base/limits.ts'
import type { Clock } from '../../base/ports.ts'
import type { AtMostOnce } from '../../delivery/sender/at-most-once.ts'
import type { SendOverrides } from '../../delivery/sender/sends/send-policy.ts'
import { type Protect, Templates } from '../../messaging/options/templates.ts'
import { authorOf, sourceOf } from '../../messaging/source.ts'
import type { Unsealer } from '../../security/sealed/unsealer.ts'
import { noDataDirError } from '../../storage/errors.ts'
import type { SpillFolders } from '../../storage/spill/spill-folders.ts'
import type { Counters } from '../../telemetry/core/counters.ts'
import type { RedirectTarget, SubscriptionOverflow } from '../common/types.ts'

export interface SubscriptionOverflowComponents {
  self: string
  lineage: string
  limits: Limits
  clock: Clock
  counters: Counters
  /** Returns undefined if the node has no data folder. */
  spills: () => SpillFolders | undefined
  knows: (agent: string) => boolean
  delivery: Pick<AtMostOnce, 'post'>
  protect: Protect
  unsealing: () => Pick<Unsealer, 'concerns' | 'open'>
  /** Checks the access rules again, once the signing key is verified. */
  mayDeliver: (message: Message, publisher: string) => boolean
}

/** The maximum number of agents with cached send templates. */
const MAX_CACHED_AGENTS = 1_024

export function subscriptionOverflow(components: SubscriptionOverflowComponents): SubscriptionOverflow {
  const { self, lineage, limits, clock, counters, spills, knows, delivery, protect, unsealing, mayDeliver } = components
  const templates = new Map<string, Templates>()
  const templatesOf = (owner: string): Templates => {
    let own = templates.get(owner)
    if (own === undefined) {
      if (templates.size >= MAX_CACHED_AGENTS) templates.clear()
      own = new Templates(sourceOf(self, owner), lineage, 'point-to-point', limits, undefined, undefined, protect)
      templates.set(owner, own)
    }
    return own
  }
  const redirect = (owner: string, topic: string, message: Message, to: RedirectTarget): boolean => {
    const target: Exclude<RedirectTarget, string> = typeof to === 'string' ? { name: to } : to
    if (!knows(target.name)) return false
    const dropped = (): void => {
      counters.subscriptionsDropped++
    }
    const send = (): void => {
      const options = { type: message.type, subject: topic, delivery: 'at-most-once' } as const
      // Keep the protection that the publication had.
      const template = templatesOf(owner).for(target, { ...options, ...optionsFor(message.security ?? {}) })
      delivery.post(template, message.data, redirectOverrides(message, template.peer, clock.now())).catch(dropped)
    }
    if (unsealing().concerns(message)) {
      const opened = unsealing().open(message as WireMessage, owner, authorOf(message.source), { mayDeliver })
      opened.then((refusal) => (refusal === undefined ? send() : dropped())).catch(dropped)
    } else send()
    counters.redirected++
    return true
  }
  return {
    redirect,
    openSpill: (owner, pattern, host) => {
      const folders = spills()
      if (folders === undefined) throw noDataDirError()
      return folders.open(['subscription', owner, pattern], host)
    },
    closeSpill: (queue, discard) => spills()?.close(queue, discard),
    dropped: (messages) => {
      counters.subscriptionsDropped += messages
    },
    spilled: () => {
      counters.spilled++
    }
  }
}

/** A redirected message inherits the publication's trace and deadline. */
function redirectOverrides({ trace, qos }: Message, peer: string | undefined, now: number): SendOverrides {
  const deadline = qos?.deadline
  return {
    id: undefined,
    parent: trace,
    key: undefined,
    timeout: undefined,
    signal: undefined,
    constraints: peer === undefined ? undefined : { peer },
    extra: deadline === undefined ? undefined : { deadline },
    ttl: deadline === undefined ? undefined : Math.max(0, deadline - now)
  }
}
