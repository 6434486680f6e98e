/** Metrics of membership, connections and consensus groups. */

import type { ConsensusStatus } from '../../consensus/types.ts'
import { by, gauge, type Metric, type Sample } from '../../telemetry/metric.ts'
import type { Services } from '../services.ts'

const QUANTILES = [0.5, 0.9, 1]

/** No metric is labelled by peer, because that cardinality is unbounded. */
export function meshMetrics({ membership, host, links, router }: Services): Metric[] {
  const members = [...membership.members()]
  const times = members.flatMap(({ record }) => membership.rtt(record.peer) ?? []).sort((a, b) => a - b)
  const connected = host.connected().flatMap((peer) => host.transportTo(peer) ?? [])
  const circuits = Array.from(router.circuits(), ({ state }) => state)
  const reconnecting = links.reconnections.peers()
  return [
    gauge(
      'phoenix_members',
      'Other nodes in the membership view',
      count(['alive', 'suspect'], 'state', (state) => members.filter((member) => member.state === state).length)
    ),
    gauge('phoenix_connected_peers', 'Connected peers', by('transport', tally(connected))),
    gauge('phoenix_reconnecting_peers', 'Peers whose calls wait for a new connection', reconnecting.length),
    gauge(
      'phoenix_reconnecting_bytes',
      'Unacknowledged bytes kept for reconnecting peers',
      reconnecting.reduce((sum, peer) => sum + links.keptFor(peer), 0)
    ),
    gauge(
      'phoenix_links',
      'Open links to and from peers',
      by('direction', tally(Array.from(links.all(), directionOf)))
    ),
    gauge(
      'phoenix_round_trip_seconds',
      'Quantiles across peers of the lowest recent round-trip time',
      times.length === 0 ? [] : count(QUANTILES, 'quantile', (share) => quantile(times, share) / 1_000)
    ),
    gauge(
      'phoenix_circuits',
      'Circuit breakers that are open or half-open',
      count(['open', 'half-open'], 'state', (state) => circuits.filter((each) => each === state).length)
    )
  ]
}

export function consensusMetrics(
  all: readonly [name: string, status: ConsensusStatus][],
  diskUsage?: number
): Metric[] {
  const each = (name: string, help: string, of: (status: ConsensusStatus) => number): Metric => {
    const samples = all.map(([group, status]) => ({ labels: { group }, value: of(status) }))
    return gauge(name, help, samples)
  }
  return [
    each('phoenix_consensus_leader', '1 if this node leads the group', ({ role }) => Number(role === 'leader')),
    each('phoenix_consensus_has_leader', '1 if this node knows the leader of the group', ({ leader }) =>
      Number(leader !== undefined)
    ),
    each('phoenix_consensus_term', 'Current Raft term', ({ term }) => term),
    each('phoenix_consensus_commit_index', 'Highest log index known to be committed', ({ commit }) => commit),
    each('phoenix_consensus_applied_index', 'Highest log index applied on this node', ({ applied }) => applied),
    each(
      'phoenix_consensus_lag_entries',
      'Committed entries that the slowest follower lacks; 0 except on the leader',
      ({ commit, progress }) => Math.max(0, ...progress.map(({ match }) => commit - match))
    ),
    gauge(
      'phoenix_consensus_disk_usage_ratio',
      "The replicated backlog as a share of what the voters' disks allow; new work is refused at 1",
      diskUsage ?? []
    )
  ]
}

function directionOf({ direction }: { direction: string }): string {
  return direction
}

function count<T>(values: readonly T[], label: string, of: (value: T) => number): Sample[] {
  return values.map((value) => ({ labels: { [label]: String(value) }, value: of(value) }))
}

function tally(names: readonly string[]): Map<string, number> {
  const counted = new Map<string, number>()
  for (const name of names) counted.set(name, (counted.get(name) ?? 0) + 1)
  return counted
}

/** Nearest-rank quantile. */
function quantile(sorted: readonly number[], share: number): number {
  return sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)]!
}
