/** Merges what membership and the reports say about each agent. */

import type { AgentReport, LogReport, MetricReport } from '../../../protocols/monitoring/messages.ts'
import type { AgentHostView, AgentView, LatencySummary } from './views.ts'

const MAX_ERRORS = 10

interface Merged extends AgentView {
  waiting: number
}

/**
 * `instances` lists every announced instance. An agent without any is included if jobs wait for it or have failed, or
 * if it is in `lost`, the last reports of failed nodes. `logs` must start with the newest entry.
 */
export function agentViews(
  instances: Iterable<{ name: string; peer: string }>,
  reports: readonly MetricReport[],
  lost: readonly MetricReport[],
  logs: readonly LogReport[]
): AgentView[] {
  const agents = new Map<string, Merged>()
  const hosts = new Map<string, AgentHostView>()
  const durations = new Map<Merged, AgentReport['durations']>()
  const agentOf = (name: string): Merged => agents.get(name) ?? agents.set(name, emptyAgent(name)).get(name)!

  for (const { name, peer } of instances) {
    const agent = agentOf(name)
    let host = hosts.get(`${peer} ${name}`)
    if (host === undefined) {
      host = { peer, instances: 0 }
      hosts.set(`${peer} ${name}`, host)
      agent.hosts.push(host)
    }
    host.instances++
    agent.instances++
  }
  for (const { peer, ...report } of reports) {
    for (const { name, instances: _, durations: histogram, oldest, ...stats } of report.agents) {
      const agent = agentOf(name)
      // A draining node has withdrawn its instances, but still runs their jobs.
      const host = hosts.get(`${peer} ${name}`) ?? agent.hosts[agent.hosts.push({ peer, instances: 0 }) - 1]!
      host.stats = { ...stats, oldest, latency: summaryOf(histogram) }
      agent.oldest = Math.max(agent.oldest, oldest)
      for (const key of Object.keys(stats) as (keyof typeof stats)[]) agent[key] += stats[key]
      if (histogram.length > 0) (durations.get(agent) ?? durations.set(agent, []).get(agent)!).push(...histogram)
    }
    for (const { agent: name, count } of report.waiting) {
      agentOf(name).waiting += count
      agentOf(name).queued += count
    }
    for (const circuit of report.circuits) agentOf(circuit.agent).circuits.push({ ...circuit, from: peer })
  }
  for (const report of lost) for (const { name } of report.agents) agentOf(name)
  for (const entry of logs) {
    const errors = entry.agent === undefined ? undefined : agentOf(entry.agent).errors
    if (errors !== undefined && errors.length < MAX_ERRORS) errors.push(entry)
  }
  for (const [agent, histogram] of durations) agent.latency = summaryOf(histogram)
  return [...agents.values()]
}

function emptyAgent(name: string): Merged {
  const figures = { instances: 0, running: 0, queued: 0, waiting: 0, rate: 0, failureRate: 0, handled: 0, failed: 0 }
  return { name, ...figures, oldest: 0, overdue: 0, hosts: [], errors: [], circuits: [] }
}

/** Nearest-rank percentiles. The buckets may be in any order, and may repeat. */
function summaryOf(histogram: AgentReport['durations']): LatencySummary | undefined {
  const count = histogram.reduce((sum, [, runs]) => sum + runs, 0)
  if (count === 0) return undefined
  const sorted = histogram.toSorted(([a], [b]) => a - b)
  const at = (share: number): number => {
    let seen = 0
    for (const [duration, runs] of sorted) {
      seen += runs
      if (seen >= share * count) return duration
    }
    return sorted.at(-1)![0]
  }
  return { count, p50: at(0.5), p90: at(0.9), p99: at(0.99) }
}
