/** Builds a bounded snapshot of the mesh from the latest report of each node. */

import type { GroupReport, MetricReport, SubscriptionReport } from '../../../protocols/monitoring/messages.ts'
import { agentViews } from './agent-views.ts'
import type { MeshState } from './mesh-state.ts'
import type { AgentView, GroupView, LinkView, MeshSnapshot, TopicView } from './views.ts'

const MAX_AGENTS = 2_000
const MAX_LINKS = 2_000
const MAX_TOPICS = 1_000
const MAX_LOGS = 100

export function snapshotOf(
  state: MeshState,
  instances: Iterable<{ name: string; peer: string }>,
  head: Pick<MeshSnapshot, 'at' | 'observer' | 'partial'>
): MeshSnapshot {
  const nodes = state.nodes().sort((a, b) => compare(a.name, b.name) || compare(a.peer, b.peer))
  const live = new Set(nodes.filter(({ state }) => state !== 'failed' && state !== 'left').map(({ peer }) => peer))
  const reports = state.metrics()
  const logs = state.logs()
  const lost = state.lastMetrics('failed')
  const agents = agentViews(instances, reports, lost, logs)
  const links = linkViews(reports, live)
  const topics = topicViews(reports, state.lastMetrics('silent'), lost)
  const unreported = (list: keyof MetricReport['omitted']): number => sum(reports, ({ omitted }) => omitted[list])
  return {
    ...head,
    nodes,
    links: top(links, MAX_LINKS, ({ sent, received, queued }) => sent + received + queued),
    agents: top(agents, MAX_AGENTS, activityOf).sort((a, b) => compare(a.name, b.name)),
    topics: top(topics, MAX_TOPICS, ({ lag, rate }) => lag + rate).sort((a, b) => compare(a.pattern, b.pattern)),
    queues: grouped(
      reports.flatMap(({ queues }) => queues),
      ({ name }) => name
    ).map(([name, queues]) => ({
      name,
      backlog: sum(queues, ({ backlog }) => backlog)
    })),
    pipelines: reports
      .flatMap(({ peer, pipelines }) => pipelines.map((pipeline) => ({ ...pipeline, peer })))
      .sort((a, b) => compare(a.id, b.id)),
    groups: grouped(
      reports.flatMap(({ peer, groups }) => groups.map((group) => ({ ...group, peer }))),
      ({ name }) => name
    ).map(([name, replicas]) => groupView(name, replicas)),
    events: state.events(),
    logs: state.logs(MAX_LOGS),
    omitted: {
      agents: Math.max(0, agents.length - MAX_AGENTS),
      // Both ends of a link may have left it out.
      links: Math.max(0, links.length - MAX_LINKS) + Math.floor(unreported('links') / 2),
      topics: Math.max(0, topics.length - MAX_TOPICS) + unreported('subscriptions')
    }
  }
}

function activityOf({ running, queued, rate, handled, errors, circuits }: AgentView): number {
  return running + queued + rate + errors.length + circuits.length + Math.sign(handled) / 2
}

/** Both ends report a link. The figures come from the end with the lower peer ID, so that they do not alternate. */
function linkViews(reports: readonly MetricReport[], live: ReadonlySet<string>): LinkView[] {
  const views = new Map<string, LinkView>()
  for (const { peer: from, links } of reports.toSorted((a, b) => compare(a.peer, b.peer))) {
    for (const { peer: to, ...link } of links) {
      if (to === from || !live.has(to)) continue
      const known = views.get(`${to} ${from}`)
      if (known === undefined) views.set(`${from} ${to}`, { from, to, ...link })
      else Object.assign(known, { queued: known.queued + link.queued, rtt: known.rtt ?? link.rtt })
    }
  }
  return [...views.values()]
}

/** A subscriber on a failed node stays listed as down, unless its agent has the same subscription on another node. */
function topicViews(reports: MetricReport[], silent: MetricReport[], lost: MetricReport[]): TopicView[] {
  const listed = (from: MetricReport[], overrides: { rate?: number; down?: boolean } = {}) =>
    from.flatMap(({ peer, subscriptions }) => subscriptions.map((one) => ({ ...one, peer, ...overrides })))
  const keyOf = ({ pattern, agent }: SubscriptionReport): string => `${pattern} ${agent}`
  const live = [...listed(reports), ...listed(silent, { rate: 0 })]
  const served = new Set(live.map(keyOf))
  const all = [...live, ...listed(lost, { rate: 0, down: true }).filter((one) => !served.has(keyOf(one)))]
  return grouped(all, ({ pattern }) => pattern).map(([pattern, subscribers]) => ({
    pattern,
    lag: subscribers.reduce((highest, { lag }) => Math.max(highest, lag), 0),
    rate: sum(subscribers, ({ rate }) => rate),
    subscribers: subscribers.map(({ pattern: _, ...subscriber }) => subscriber)
  }))
}

function groupView(name: string, replicas: (GroupReport & { peer: string })[]): GroupView {
  const rank = ({ role }: GroupReport): number => (role === 'leader' ? 2 : role === 'client' ? 0 : 1)
  const best = replicas.toSorted((a, b) => b.term - a.term || rank(b) - rank(a) || b.commit - a.commit)[0]!
  const { leader, term, commit, voters, learners, progress } = best
  const members = [...new Set([...voters, ...learners])].map((peer) => {
    const own = replicas.find((replica) => replica.peer === peer)
    // Reports are taken at different times, so the leader's own record is more exact than a difference between two.
    const stored = progress.find((member) => member.peer === peer)?.match ?? own?.commit
    const lag = stored === undefined ? undefined : Math.max(0, commit - stored)
    return { peer, voter: voters.includes(peer), role: own?.role, applied: own?.applied, lag, error: own?.error }
  })
  return { name, leader, term, commit, members }
}

/** The entries with the highest scores, if there are more than `limit`. */
function top<T>(entries: T[], limit: number, score: (entry: T) => number): T[] {
  return entries.length <= limit ? entries : entries.toSorted((a, b) => score(b) - score(a)).slice(0, limit)
}

/** Sorted by key. */
function grouped<T>(entries: readonly T[], key: (entry: T) => string): [string, T[]][] {
  return [...Map.groupBy(entries, key)].sort(([a], [b]) => compare(a, b))
}

function sum<T>(entries: readonly T[], of: (entry: T) => number): number {
  return entries.reduce((total, entry) => total + of(entry), 0)
}

function compare(a: string, b: string): number {
  return a < b ? -1 : Number(a > b)
}
