/** Computes the rates that `phoenix top` shows from two snapshots of a node's metrics. */

import type { Metric, Sample } from '../telemetry/metric.ts'

/** Rates are per second and times are in ms. */
export interface Activity {
  readonly node: {
    readonly name: string
    /** Connected peers. */
    readonly peers: number
    readonly sent: number
    readonly asked: number
    readonly published: number
    /** Bytes sent and received over links. */
    readonly bytes: number
    /** Messages waiting for an acknowledgement or a receiver. */
    readonly outbox: number
    /** Latest event loop delay. `busy` is the event loop utilisation. */
    readonly lag: number
    readonly busy: number
  }
  readonly agents: readonly AgentActivity[]
}

export interface AgentActivity {
  readonly agent: string
  readonly messages: number
  readonly requests: number
  readonly failures: number
  /** Messages that are queued or being handled. */
  readonly pending: number
  /** Mean handler duration. Undefined if no handler finished. */
  readonly latency: number | undefined
}

/** `seconds` is the time between the snapshots. The busiest agents come first. */
export function activityBetween(earlier: readonly Metric[], later: readonly Metric[], seconds: number): Activity {
  const before = new MetricSnapshot(earlier)
  const now = new MetricSnapshot(later)
  // A counter restarts at 0 if its agent was registered again between the snapshots.
  const increase = (name: string, labels: Labels): number =>
    Math.max(0, now.value(name, labels) - before.value(name, labels))
  const rate = (name: string, labels: Labels = {}): number => increase(name, labels) / seconds
  const traffic = (name: string): number => Math.max(0, now.total(name) - before.total(name)) / seconds
  const agents = now.samples('phoenix_agent_pending').map(({ labels: { agent = '' }, value: pending }) => {
    const message = { agent, kind: 'message' }
    const request = { agent, kind: 'request' }
    const both = (name: string): number => increase(name, message) + increase(name, request)
    const timed = both('phoenix_agent_timed_total')
    return {
      agent,
      messages: rate('phoenix_agent_handled_total', message),
      requests: rate('phoenix_agent_handled_total', request),
      failures: both('phoenix_agent_failures_total') / seconds,
      pending,
      latency: timed > 0 ? (1_000 * both('phoenix_agent_handling_seconds_total')) / timed : undefined
    }
  })
  return {
    node: {
      name: now.samples('phoenix_node_info')[0]?.labels['name'] ?? '',
      peers: now.total('phoenix_connected_peers'),
      sent: rate('phoenix_sent_total', { kind: 'message' }),
      asked: rate('phoenix_sent_total', { kind: 'request' }),
      published: rate('phoenix_sent_total', { kind: 'publication' }),
      bytes: traffic('phoenix_link_sent_bytes_total') + traffic('phoenix_link_received_bytes_total'),
      outbox: now.value('phoenix_outbox_messages'),
      lag: 1_000 * now.value('phoenix_loop_lag_seconds'),
      busy: rate('phoenix_loop_busy_seconds_total')
    },
    agents: agents.sort((a, b) => b.messages + b.requests - a.messages - a.requests || b.pending - a.pending)
  }
}

type Labels = Sample['labels']

/** Metric values indexed by name and labels. */
class MetricSnapshot {
  readonly #samples: ReadonlyMap<string, readonly Sample[]>
  readonly #values = new Map<string, number>()

  constructor(metrics: readonly Metric[]) {
    this.#samples = new Map(metrics.map(({ name, values }) => [name, values]))
    for (const { name, values } of metrics) {
      for (const { labels, value } of values) this.#values.set(keyOf(name, labels), value)
    }
  }

  samples(name: string): readonly Sample[] {
    return this.#samples.get(name) ?? []
  }

  value(name: string, labels: Labels = {}): number {
    return this.#values.get(keyOf(name, labels)) ?? 0
  }

  total(name: string): number {
    return this.samples(name).reduce((sum, { value }) => sum + value, 0)
  }
}

function keyOf(name: string, labels: Labels): string {
  return name + JSON.stringify(labels)
}
