/** Delivers reports to ordinary subscriptions. Each report's topic is its type. */

import { encodeStandalone } from '../../protocols/envelope/header/standalone.ts'
import { ControlType, REPORTER, ReportType } from '../../protocols/monitoring/constants.ts'
import type { Report } from '../../protocols/monitoring/messages.ts'
import type { ReportFeed, ReportTopics } from '../agent/host/agent-node.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import { covers, matches } from '../base/core/topic-pattern.ts'
import { Draft, type MessageBuilder } from '../messaging/outgoing/message-builder.ts'
import { agentOf, sourceOf } from '../messaging/source.ts'
import { redeliversOnExit } from '../pubsub/common/options.ts'
import type { SubscribeOptions } from '../pubsub/common/types.ts'
import type { LocalSubscription } from '../pubsub/subscription/subscription.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import type { Principal } from '../security/authorization/core/types.ts'
import type { Lease, Monitoring } from './monitoring.ts'

const TOPICS: readonly string[] = [...Object.values(ReportType), ...Object.values(ControlType)]
/** A pattern within one of these asks for reports and nothing else. */
const RESERVED = ['health', 'telemetry', 'cluster', 'agent.placement', 'agent.migration'].map(
  (name) => `phoenix.${name}.>`
)

interface Components {
  host: { readonly peer: string }
  authority: Pick<Authorizer, 'check' | 'refusal'>
  messageBuilder: MessageBuilder
}

/** Only patterns that start with `phoenix.` get reports, so a subscription to `>` does not set the whole mesh to work. */
export function reportTopics(monitoring: Monitoring, components: Components): ReportTopics {
  const { host, authority } = components
  return (reader, pattern, options) => {
    if (typeof pattern !== 'string' || !pattern.startsWith('phoenix.')) return undefined
    if (!TOPICS.some((topic) => matches(pattern, topic))) return undefined
    if (!RESERVED.some((reserved) => covers(reserved, pattern))) {
      const isPlain = !redeliversOnExit(options) && options.queue === undefined
      const isAdmin = authority.check('admin', reader, host.peer).refusal === undefined
      return isPlain && isAdmin
        ? feedOf(monitoring, components, reader, { ...options, delivery: 'at-most-once' })
        : undefined
    }
    const refusal = authority.refusal('admin', reader, host.peer)
    if (refusal !== undefined) throw refusal
    for (const key of ['durable', 'queue'] as const) {
      if (options[key]) throw invalidOption(key, `omitted for ${pattern}, because reports are live and at most once`)
    }
    // Gateways subscribe with `from`, and there is no log of reports to read.
    return feedOf(monitoring, components, reader, { ...options, from: undefined, delivery: 'at-most-once' })
  }
}

function feedOf(
  monitoring: Monitoring,
  components: Components,
  reader: Principal,
  options: SubscribeOptions
): ReportFeed {
  let lease: Promise<Lease> | undefined
  return {
    options,
    // The link has authenticated the reporting node, and no agent exists that could sign its reports.
    isReport: ({ type, source, routing }) =>
      type === routing?.topic && TOPICS.includes(type) && agentOf(source) === REPORTER,
    open: (opened) => {
      // An at-most-once subscription outside a queue group is always a `LocalSubscription`.
      const subscription = opened as LocalSubscription
      lease = monitoring.lease((report) => {
        if (!matches(subscription.pattern, report.type)) return
        if (components.authority.check('admin', reader, report.data.peer).refusal !== undefined) return
        const peer = publisherOf(report, components.host.peer)
        subscription.offer(peer, report.type, publicationOf(report, peer, components.messageBuilder), false)
      })
      subscription.ready = Promise.all([subscription.ready, lease.then(({ collector }) => collector.answered)]).then(
        () => {}
      )
      // Awaiting `ready` is optional.
      subscription.ready.catch(() => {})
    },
    close: () =>
      void lease?.then(
        ({ release }) => release(),
        () => {}
      )
  }
}

/** Joins and leaves come from this node's own membership view. */
function publisherOf({ type, data }: Report, self: string): string {
  return type === ControlType.join || type === ControlType.leave ? self : data.peer
}

function publicationOf({ type, data }: Report, peer: string, builder: MessageBuilder): Uint8Array {
  const draft = new Draft({
    source: sourceOf(peer, REPORTER),
    type,
    subject: data.peer,
    guarantee: { mode: 'at-most-once', ordering: 'none' },
    routing: { pattern: 'publish-subscribe', topic: type, priority: 'low' },
    lineage: builder.lineage
  })
  builder.stamp(draft, draft.attributes)
  // Absent fields are left out, as they are on the wire.
  builder.encode(draft, JSON.parse(JSON.stringify(data)))
  return encodeStandalone(draft)
}
