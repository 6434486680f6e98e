/** Measures the local agents for a metric report. */

import type { AgentReport } from '../../../protocols/monitoring/messages.ts'
import type { ActiveHandlers } from '../../agent/handlers/active-handlers.ts'
import type { AgentRegistry } from '../../agent/host/registry.ts'
import { overdueAfter } from '../../monitoring/core/overdue.ts'
import { RecentDurations } from '../../telemetry/core/recent-durations.ts'
import type { Rates } from './rates.ts'

/** Handler runs of each agent and kind that are timed in one interval. Timing all of them would slow a busy agent. */
const TIMED_RUNS = 50

type Measured = Omit<AgentReport, 'durations'> & { readonly recent: RecentDurations }

/** Measures every agent and renews its timing. The most active agents come first. `now` is in monotonic ms. */
export function measureAgents(
  registry: AgentRegistry,
  handling: ActiveHandlers,
  rates: Rates,
  now: number
): Measured[] {
  const runs = Map.groupBy(handling.runs(), ({ owner }) => owner.agent)
  const agents: Measured[] = []
  for (const [name, instances] of registry.groups()) {
    const { messages, requests } = instances[0]!.inbox.work
    const recent = (messages.recent ??= new RecentDurations())
    requests.recent = recent
    messages.quota = requests.quota = TIMED_RUNS
    let [running, pending] = [0, 0]
    for (const { inbox } of instances) {
      running += inbox.running
      pending += inbox.pending
    }
    const handled = messages.begun + requests.begun
    const failed = messages.failed + requests.failed
    const [rate, failureRate] = [rates.averaged(messages, handled), rates.averaged(messages, failed, 1)]
    const queued = pending - running
    let [oldest, overdue] = [0, 0]
    const longest = runs.has(name) ? recent.longest : 0
    for (const { owner, startedAt, job } of runs.get(name) ?? []) {
      // A job that only waits does not count as running, and one that keeps storing steps is not stuck.
      if (job?.slot?.isReleased) continue
      oldest = Math.max(oldest, Math.round(now - startedAt))
      if (now - (job?.slot?.advancedAt ?? startedAt) > overdueAfter(owner.prefetch.meanRunMs, longest)) overdue++
    }
    const jobs = { running, queued, oldest, overdue }
    agents.push({ name, instances: instances.length, ...jobs, rate, failureRate, handled, failed, recent })
  }
  const activity = ({ running, queued, rate }: Measured): number => running + queued + rate
  return agents.sort((a, b) => activity(b) - activity(a) || b.handled - a.handled)
}

/** Computes the histograms lazily, because only the first agents fit in a report. */
export function* agentReports(agents: readonly Measured[]): Iterable<AgentReport> {
  for (const { recent, ...agent } of agents) yield { ...agent, durations: recent.histogram() }
}

export function stopTiming(registry: AgentRegistry): void {
  for (const { inbox } of registry) {
    for (const stats of [inbox.work.messages, inbox.work.requests]) {
      stats.quota = 0
      stats.recent = undefined
    }
  }
}
