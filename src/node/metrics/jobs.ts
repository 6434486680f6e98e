/** Metrics of replicated jobs. */

import { JOB_STATES } from '../../../protocols/replicated-jobs/messages.ts'
import type { JobCounts } from '../../jobs/types.ts'
import { gauge, type Metric } from '../../telemetry/metric.ts'

/** Submitters choose the names, so the number of series needs a bound. */
const MAX_AGENTS = 1_000
const STATES = [...JOB_STATES, 'paused'] as const

/** `counts` is undefined except on the group's leader, so that a sum over all nodes counts each job once. */
export function replicatedJobMetrics(counts: readonly JobCounts[] = []): Metric[] {
  const open = (row: JobCounts): number => row.scheduled + row.waiting + row.running + row.failed + (row.paused ?? 0)
  const agents = counts.toSorted((a, b) => open(b) - open(a)).slice(0, MAX_AGENTS)
  return [
    gauge(
      'phoenix_replicated_jobs',
      'Replicated jobs that the control plane keeps; only its leader reports them',
      agents.flatMap((row) => STATES.map((state) => ({ labels: { agent: row.agent, state }, value: row[state] ?? 0 })))
    )
  ]
}
