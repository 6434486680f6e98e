import { by, counter, gauge, histogram, type Metric } from '../../telemetry/metric.ts'
import type { Services } from '../services.ts'

/** Metrics of the node's traffic: message counts, bytes and durations. */
export function trafficMetrics({ sent, work, pubsub, links, eventCounts }: Services): Metric[] {
  const { delivered, bytes } = pubsub.stats()
  const { asked } = work
  const traffic = [...links.traffic()]
  const each = (of: 'sent' | 'received') =>
    // Only simulated streams have no transport.
    traffic.map(({ transport = 'memory', lane, [of]: value }) => ({ labels: { transport, lane }, value }))
  return [
    counter(
      'phoenix_sent_total',
      'Completed sends, started requests and publications',
      by('kind', [
        ['message', sent.messages],
        ['request', asked.begun],
        ['publication', sent.publications]
      ])
    ),
    counter(
      'phoenix_send_failures_total',
      'Dead-lettered messages and failed requests; at-most-once losses are in phoenix_dropped_total',
      by('kind', [
        ['message', eventCounts.get('dead-letter') ?? 0],
        ['request', asked.failed]
      ])
    ),
    histogram('phoenix_request_duration_seconds', 'Time from request to reply, including retries', [
      [{}, work.answers]
    ]),
    histogram('phoenix_handler_duration_seconds', 'Handler duration, until the promise settles or the stream ends', [
      [{ kind: 'message' }, work.messages],
      [{ kind: 'request' }, work.requests]
    ]),
    counter('phoenix_publications_received_total', 'Publications delivered to local subscriptions', delivered),
    counter('phoenix_broadcast_sent_bytes_total', 'Bytes of publications broadcast over the overlay', bytes.gossip),
    counter('phoenix_link_sent_bytes_total', 'Bytes sent over links', each('sent')),
    counter('phoenix_link_received_bytes_total', 'Bytes received over links', each('received'))
  ]
}

/** Queue depths. */
export function waitingMetrics({ links, delivery, order, sequencer, pubsub }: Services): Metric[] {
  const queued = new Map<string, number>()
  for (const link of links.all()) queued.set(link.lane, (queued.get(link.lane) ?? 0) + link.queued)
  const { outbox, deadLetters } = delivery.waiting
  const waiting = Map.groupBy(delivery.waitingItems(), ([agent, , reason]) => `${reason} ${agent}`)
  const groups = pubsub.queueStatuses()
  return [
    gauge('phoenix_link_queued_bytes', 'Bytes queued for links', by('lane', queued)),
    gauge('phoenix_outbox_messages', 'Sent messages that await acknowledgement', outbox),
    gauge(
      'phoenix_jobs_waiting',
      'Jobs that wait at this sender',
      Array.from(waiting.values(), (rows) => ({
        labels: { agent: rows[0]![0], reason: rows[0]![2] },
        value: rows.reduce((sum, [, jobs]) => sum + jobs, 0)
      }))
    ),
    gauge('phoenix_scheduled_messages', 'Messages that are waiting for their due time', delivery.scheduler.size),
    gauge('phoenix_dead_letters', 'Dead letters kept on this node, and by the topics group if it leads', deadLetters),
    gauge('phoenix_retained_publications', 'Publications retained in the log of this node', pubsub.stats().retained),
    gauge(
      'phoenix_subscription_lag_messages',
      'Publications that a subscription has yet to process',
      pubsub.lag().map(({ owner, pattern, messages }) => ({ labels: { agent: owner, pattern }, value: messages }))
    ),
    gauge(
      'phoenix_queue_backlog_messages',
      'Publications that wait at this node for a queue group; replicated ones count on their leader',
      by('queue', pubsub.backlogs())
    ),
    gauge(
      'phoenix_queue_stalled_seconds',
      'Time for which publications have waited for a queue group without any being finished',
      groups.map(([queue, { stalledFor }]) => ({ labels: { queue }, value: stalledFor / 1_000 }))
    ),
    gauge(
      'phoenix_queue_failing',
      '1 while the members of a queue group fail every publication and get only probes',
      groups.map(([queue, { isFailing }]) => ({ labels: { queue }, value: Number(isFailing) }))
    ),
    gauge(
      'phoenix_queue_members',
      'Members of a queue group, as this node sees them',
      groups.flatMap(([queue, { active, ejected }]) => [
        { labels: { queue, state: 'active' }, value: active },
        { labels: { queue, state: 'ejected' }, value: ejected }
      ])
    ),
    gauge(
      'phoenix_reordering_messages',
      'Messages held back for causal or total order',
      by('order', [
        ['causal', order.waiting],
        ['total', sequencer.waiting]
      ])
    )
  ]
}
