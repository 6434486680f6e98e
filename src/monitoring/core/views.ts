/** What an observer shows of the mesh. */

import type {
  AgentReport,
  CircuitReport,
  ControlReport,
  GroupReport,
  HealthReport,
  LinkReport,
  LogReport,
  SpanReport,
  SubscriptionReport
} from '../../../protocols/monitoring/messages.ts'
import type { PipelineStats } from '../../../protocols/pipeline/messages.ts'

/** The state of the mesh. Durations are in ms and rates are per second. */
export interface MeshSnapshot {
  /** When it was taken, as Unix time in ms. */
  at: number
  /** The peer ID of the observing node. */
  observer: string
  /** True if the mesh may have more nodes than the observing node's membership view holds. */
  partial: boolean
  /** Sorted by name. Nodes that failed or left stay listed for ten minutes, or one minute if they left. */
  nodes: NodeView[]
  links: LinkView[]
  /** Sorted by name. */
  agents: AgentView[]
  topics: TopicView[]
  /** Queue groups, with the publications that wait for a member on all publishers. */
  queues: { name: string; backlog: number }[]
  pipelines: PipelineView[]
  groups: GroupView[]
  /** The latest joins, leaves, placements and migrations, newest first. */
  events: ControlReport[]
  /** The latest warnings and errors of all nodes, newest first. */
  logs: LogReport[]
  /** The number of entries that were left out to bound the size of reports and of the snapshot. */
  omitted: { agents: number; links: number; topics: number }
}

/**
 * - `connecting`: no report has arrived yet.
 * - `up`: reports arrive.
 * - `silent`: the node is a member, but has missed three reports.
 * - `suspect`: the failure detector suspects the node.
 * - `failed`: the node was declared dead.
 * - `left`: the node stopped gracefully.
 * - `forbidden`: the node's rules do not give the observing node the `admin` permission.
 */
export type NodeState = 'connecting' | 'up' | 'silent' | 'suspect' | 'failed' | 'left' | 'forbidden'

export interface NodeView {
  peer: string
  name: string
  region?: string | undefined
  zone?: string | undefined
  state: NodeState
  /** Present while the observing node waits for a new connection to this node, also in the state `failed`. */
  reconnecting?: true
  /** When the node entered this state, by the observer's clock. */
  since: number
  /** When its last report arrived, by the observer's clock. */
  reportedAt?: number | undefined
  /** Its last report, which is outdated unless the state is `up`. */
  health?: HealthReport | undefined
}

/** The connection between two nodes. Each pair appears once. `sent` flows from `from` to `to`. */
export interface LinkView extends Omit<LinkReport, 'peer'> {
  from: string
  to: string
}

/** Percentiles of the latest timed handler runs. They are within 3 % of the true value. */
export interface LatencySummary {
  /** The number of timed runs. */
  count: number
  p50: number
  p90: number
  p99: number
}

/** One agent name across the mesh. The figures are sums over the hosts that reported them, except `oldest`. */
export interface AgentView extends Omit<AgentReport, 'durations'> {
  /** The part of `queued` that waits at the senders for an instance or a free worker. */
  waiting?: number | undefined
  latency?: LatencySummary | undefined
  hosts: AgentHostView[]
  /** The latest failures and dead letters, newest first. */
  errors: LogReport[]
  /** Circuit breakers that are not closed. `from` is the calling node. */
  circuits: (CircuitReport & { from: string })[]
}

export interface AgentHostView {
  peer: string
  instances: number
  /** Undefined if the node does not report, or left this agent out of its report. */
  stats?: (Omit<AgentReport, 'name' | 'instances' | 'durations'> & { latency?: LatencySummary | undefined }) | undefined
}

/** The subscriptions to one topic or pattern. */
export interface TopicView {
  pattern: string
  /** The highest lag among the subscribers. */
  lag: number
  /** Deliveries per second to all subscribers. */
  rate: number
  /** `down` is set if the subscriber's node has failed. Its `lag` is then the last one reported. */
  subscribers: (Omit<SubscriptionReport, 'pattern'> & { peer: string; down?: boolean | undefined })[]
}

/** A pipeline and its stages. `peer` is the coordinating node. */
export type PipelineView = PipelineStats & { peer: string }

/** A Raft group, as its member with the highest term sees it. */
export interface GroupView {
  name: string
  leader?: string | undefined
  term: number
  commit: number
  members: GroupMemberView[]
}

export interface GroupMemberView {
  peer: string
  voter: boolean
  /** Undefined if the member does not report. */
  role?: GroupReport['role'] | undefined
  applied?: number | undefined
  /** Committed entries that the member lacks. Undefined if neither it nor the leader reports. */
  lag?: number | undefined
  /** The error code, if the replica is out of service. */
  error?: string | undefined
}

export interface TraceQuery {
  /** Only traces with a span for this agent, topic or pipeline. */
  destination?: string | undefined
  /** Only traces with a failed span. */
  failed?: boolean | undefined
  limit?: number | undefined
}

/**
 * How a trace or one of its jobs stands. A job is `'waiting'` while no handler runs it and it has not ended. A failed
 * attempt does not fail a job that is retried.
 */
export type TraceOutcome = 'running' | 'waiting' | 'succeeded' | 'failed' | 'cancelled'

export interface TraceSummary {
  traceId: string
  /** The operation, destination and message type of the first span. */
  operation: string
  destination: string
  type?: string | undefined
  start: number
  duration: number
  spanCount: number
  /** The peer IDs of the nodes that recorded spans. */
  peers: string[]
  /** The first of `'failed'`, `'running'`, `'waiting'`, `'cancelled'` and `'succeeded'` that applies to any part. */
  outcome: TraceOutcome
  /** The code of the first failure that no retry has replaced. Set if the outcome is `'failed'`. */
  error?: string | undefined
  /** The failed attempts that were retried, or will be. */
  retries: number
  /** True if a span had not ended when it was reported, unless a later attempt has replaced it. */
  running: boolean
  /** True if the trace records only the failures and outcome of an unsampled message, so `duration` is not known. */
  unsampled: boolean
}

export interface Trace extends TraceSummary {
  /**
   * In waterfall order: each span is followed by its children, earliest first. If the clocks of two nodes differ so
   * much that a child would start before its parent, its `start` is corrected. The first span of each job has that
   * job's `outcome`.
   */
  spans: (SpanReport & { depth: number; outcome?: TraceOutcome | undefined })[]
  /** The nodes that could not be asked, so their spans may be missing. */
  unreachable: string[]
}
