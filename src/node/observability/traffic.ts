import type { Services } from '../services.ts'
import { by, counter, gauge, histogram, type Metric } from './metric.ts'

/** What this node sends and is sent, and how long that takes. */
export function trafficMetrics({ sent, work, pubsub, links, told }: Services): Metric[] {
  const { delivered, bytes } = pubsub.stats()
  const { asked } = work
  const traffic = [...links.traffic()]
  const each = (of: 'sent' | 'received') =>
    // Only a simulated stream does not say what carries it.
    traffic.map(({ transport = 'memory', lane, [of]: value }) => ({ labels: { transport, lane }, value }))
  return [
    counter(
      'phoenix_sent_total',
      'Messages delivered, or handed over where nobody acknowledges them; requests; publications',
      by('kind', [
        ['message', sent.messages],
        ['request', asked.begun],
        ['publication', sent.publications]
      ])
    ),
    counter(
      'phoenix_send_failures_total',
      'Messages that were given up and requests whose caller got an error; phoenix_dropped_total has what nobody acknowledges',
      by('kind', [
        ['message', told.get('dead-letter') ?? 0],
        ['request', asked.failed]
      ])
    ),
    histogram('phoenix_request_duration_seconds', 'Requests from their call to their reply, with all attempts', [
      [{}, work.answers]
    ]),
    histogram('phoenix_handler_duration_seconds', 'Handlers of this node, until their promise or stream is over', [
      [{ kind: 'message' }, work.messages],
      [{ kind: 'request' }, work.requests]
    ]),
    counter('phoenix_publications_received_total', 'Publications given to subscriptions here', delivered),
    counter('phoenix_broadcast_sent_bytes_total', 'Publications sent to all by way of the overlay', bytes.gossip),
    counter('phoenix_link_sent_bytes_total', 'Messages, requests and the like sent over links', each('sent')),
    counter('phoenix_link_received_bytes_total', 'The same that came over links', each('received'))
  ]
}

/** What waits, and where. */
export function waitingMetrics({ links, delivery, order, sequencer, pubsub }: Services): Metric[] {
  const queued = new Map<string, number>()
  for (const link of links.all()) queued.set(link.lane, (queued.get(link.lane) ?? 0) + link.queued)
  const { outbox, deadLetters } = delivery.waiting
  return [
    gauge('phoenix_link_queued_bytes', 'What waits for a link to take it', by('lane', queued)),
    gauge('phoenix_outbox_messages', 'Messages sent at least once that are neither acknowledged nor given up', outbox),
    gauge('phoenix_scheduled_messages', 'Messages that are waiting for their due time', delivery.scheduler.size),
    gauge('phoenix_dead_letters', 'Messages that were given up and are kept', deadLetters),
    gauge('phoenix_retained_publications', 'Publications that the log of this node keeps', pubsub.stats().retained),
    gauge(
      'phoenix_subscription_lag_messages',
      'Publications that a subscription has yet to process',
      pubsub.lag().map(({ owner, pattern, messages }) => ({ labels: { agent: owner, pattern }, value: messages }))
    ),
    gauge(
      'phoenix_queue_backlog_messages',
      'Publications of this node that wait for a member of a queue group',
      by('queue', pubsub.backlogs())
    ),
    gauge(
      'phoenix_reordering_messages',
      'Messages that came before what they follow',
      by('order', [
        ['causal', order.waiting],
        ['total', sequencer.waiting]
      ])
    )
  ]
}
