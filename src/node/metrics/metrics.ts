import { counter, gauge, type Metric } from '../../telemetry/metric.ts'
import type { Services } from '../services.ts'
import { agentMetrics } from './agents.ts'
import { certificateMetrics } from './certificates.ts'
import { incidentMetrics } from './incidents.ts'
import { jobLimitMetrics, replicatedJobMetrics } from './jobs.ts'
import { consensusMetrics, meshMetrics } from './mesh.ts'
import { positionMetrics } from './positions.ts'
import { trafficMetrics, waitingMetrics } from './traffic.ts'

/** Collects all of a node's metrics. Calling it also enables the measurement of durations. */
export function metricsOf(parts: Services): Metric[] {
  parts.work.watch()
  return [
    infoOf(parts),
    ...loopMetrics(parts),
    ...trafficMetrics(parts),
    ...agentMetrics(parts.registry),
    ...waitingMetrics(parts),
    ...replicatedJobMetrics(parts.jobs.counts()),
    ...jobLimitMetrics(parts.jobs.limits()),
    ...positionMetrics(parts.pubsub.ledPositions()),
    ...meshMetrics(parts),
    ...certificateMetrics(parts),
    ...consensusMetrics(parts.consensus.statuses(), parts.consensus.diskUsage),
    ...incidentMetrics(parts.counters, parts.eventCounts)
  ]
}

function infoOf({ name, host, config: { region = '', zone = '' } }: Services): Metric {
  const labels = { name, peer: host.peer, region, zone }
  return gauge('phoenix_node_info', 'Always 1; the labels identify the node', [{ labels, value: 1 }])
}

/** All nodes in a process share one event loop. */
function loopMetrics({ shedder, platform }: Services): Metric[] {
  const busy = platform.busy?.() ?? 0
  return [
    gauge('phoenix_loop_lag_seconds', 'Most recent event-loop lag', shedder.late / 1_000),
    counter('phoenix_loop_busy_seconds_total', 'Time the event loop has been busy', busy / 1_000),
    gauge(
      'phoenix_overload_level',
      'Load-shedding level; above 0 the node rejects its lowest priorities',
      shedder.level
    )
  ]
}
