/** Per-agent metrics, labelled by agent name. */

import type { AgentRegistry, LocalAgent } from '../../agent/host/registry.ts'
import type { AgentStats } from '../../telemetry/agent-metrics.ts'
import type { OperationStats } from '../../telemetry/core/operation-stats.ts'
import { counter, gauge, type Metric, type Sample } from '../../telemetry/metric.ts'

/**
 * Only the first names registered get their own series. Each has nine, so 1,000 names already cost about 0.6 MB and 40
 * ms of CPU per scrape.
 */
const MAX_LABELLED_AGENTS = 1_000

export function agentMetrics(registry: AgentRegistry): Metric[] {
  const named = Iterator.from(registry.groups()).take(MAX_LABELLED_AGENTS).toArray()
  const each = (of: (tally: OperationStats) => number): Sample[] =>
    named.flatMap(([agent, [first]]) => kinds(first!.inbox.work, agent, of))
  return [
    gauge('phoenix_agents', 'Agent instances registered on this node', registry.size),
    gauge(
      'phoenix_agent_pending',
      'Messages and requests that are queued or being handled',
      named.map(([agent, instances]) => ({ labels: { agent }, value: pending(instances) }))
    ),
    counter(
      'phoenix_agent_handled_total',
      'Messages and requests passed to a handler',
      each(({ begun }) => begun)
    ),
    counter(
      'phoenix_agent_failures_total',
      'Handler runs that failed, rejected their message or timed out',
      each(({ failed }) => failed)
    ),
    counter(
      'phoenix_agent_timed_total',
      'Handler runs that were timed, which happens only while metrics are being read',
      each(({ timed }) => timed)
    ),
    counter(
      'phoenix_agent_handling_seconds_total',
      'Total duration of the timed handler runs',
      each(({ ms }) => ms / 1_000)
    )
  ]
}

function pending(instances: readonly LocalAgent[]): number {
  return instances.reduce((sum, { inbox }) => sum + inbox.pending, 0)
}

function kinds({ messages, requests }: AgentStats, agent: string, of: (tally: OperationStats) => number): Sample[] {
  return [
    { labels: { agent, kind: 'message' }, value: of(messages) },
    { labels: { agent, kind: 'request' }, value: of(requests) }
  ]
}
