/**
 * The data of monitoring reports. All values are JSON, and none holds message data. Times are in ms since the Unix
 * epoch by the reporting node's clock, durations are in ms, and rates are per second over the last report interval.
 * Rates of fewer than ten messages or runs per interval cover the last ten, or at most a minute.
 */

import * as f from '../envelope/control/fields.ts'
import type { PipelineStats } from '../pipeline/messages.ts'
import { MAX_ITEMS } from './constants.ts'

/** The data of `phoenix.health.status.report`. */
export interface HealthReport {
  peer: string
  name: string
  region?: string | undefined
  zone?: string | undefined
  /** The version of the phoenix-mesh package. */
  version: string
  status: 'starting' | 'ready' | 'overloaded' | 'draining'
  uptime: number
  /** The time until the next report. */
  interval: number
  /** The share of time in which the event loop was busy, from 0 to 1. */
  busy: number
  loopLag: number
  /** The resident memory of the process in bytes. It is 0 in a simulated mesh. */
  memory: number
  /** Other nodes in the membership view. */
  members: number
  /** Local agent instances. */
  agents: number
  /** Sent messages that await acknowledgement. */
  outbox: number
  scheduled: number
  deadLetters: number
  rates: NodeRates
}

/** What a node does per second. */
export interface NodeRates {
  /** Messages, requests and publications that its agents sent. */
  sent: number
  /** Handler runs that started. */
  handled: number
  /** Handler runs that failed. */
  failed: number
  bytesSent: number
  bytesReceived: number
}

/** The data of `phoenix.telemetry.metric.update`. Each list starts with the most active entries and may be cut. */
export interface MetricReport {
  peer: string
  agents: AgentReport[]
  /** Jobs of this node that wait here for an instance or a free worker of the agent. */
  waiting: { agent: string; count: number }[]
  links: LinkReport[]
  subscriptions: SubscriptionReport[]
  queues: QueueReport[]
  pipelines: PipelineStats[]
  groups: GroupReport[]
  circuits: CircuitReport[]
  /** The number of entries that were cut from each list. */
  omitted: Record<Exclude<keyof MetricReport, 'peer' | 'omitted'>, number>
}

/** All instances of one agent on one node. */
export interface AgentReport {
  name: string
  instances: number
  running: number
  queued: number
  /** How long the oldest running job has run, or 0. Streams do not count. */
  oldest: number
  /** Running jobs that have taken much longer than their handler usually does. */
  overdue: number
  /** Handler runs that started, per second. */
  rate: number
  /** Handler runs that failed, per second. */
  failureRate: number
  /** Handler runs since the agent was registered. */
  handled: number
  failed: number
  /** A histogram of the latest timed handler runs. Each `duration` is within 3 % of the runs that it counts. */
  durations: [duration: number, count: number][]
}

/** A connection to another node. */
export interface LinkReport {
  peer: string
  /** For example `'tcp'`, `'relay'` or `'memory'`. */
  transport: string
  /** The lowest recent round-trip time. */
  rtt?: number | undefined
  /** Bytes per second. */
  sent: number
  received: number
  /** Bytes that wait to be sent. */
  queued: number
}

export interface SubscriptionReport {
  agent: string
  pattern: string
  /** Publications that the subscription has yet to process. */
  lag: number
  /** Publications delivered per second. */
  rate: number
  /** Publications dropped since the subscription was opened. */
  dropped: number
}

/** Publications of one node that wait for a member of a queue group. */
export interface QueueReport {
  name: string
  backlog: number
}

/** One node's state in a Raft group. */
export interface GroupReport {
  name: string
  role: 'leader' | 'follower' | 'candidate' | 'learner' | 'client'
  term: number
  leader?: string | undefined
  commit: number
  applied: number
  voters: string[]
  learners: string[]
  /** On the leader, the highest index that each other member has stored. */
  progress: { peer: string; match: number }[]
  /** The error code, if the replica is out of service. */
  error?: string | undefined
}

/** A circuit breaker of the reporting node that holds back calls to `agent` on `peer`. */
export interface CircuitReport {
  agent: string
  peer: string
  state: 'open' | 'half-open'
}

/** The data of `phoenix.telemetry.trace.span`: one operation on one node. */
export interface SpanReport {
  /** 32 hex digits. */
  traceId: string
  /** 16 hex digits. */
  spanId: string
  parentId?: string | undefined
  /** The node that recorded the span, and its name. */
  peer: string
  node: string
  /** `'send'`, `'request'`, `'stream'`, `'publish'`, `'process'`, `'settle'` or `'pipeline'`. */
  operation: string
  /** An agent, a topic or a pipeline. */
  destination: string
  /** The message type. */
  type?: string | undefined
  messageId?: string | undefined
  /** For `process`, the time at which the handler started. */
  start: number
  /** For `process`, the handler time. While the span is `running`, the time so far. */
  duration: number
  /** Set while the operation has not ended. */
  running?: boolean | undefined
  /** The wait before `start`: in the handler's queue for `process`, and in the stage's for a pipeline's `request`. */
  queued?: number | undefined
  /** For `process`, the number of this delivery. For a sender's span, the number of attempts so far. */
  attempts?: number | undefined
  /** The failed attempts of a sender's span. */
  failures?: { at: number; peer: string; code: string }[] | undefined
  /** For a sender's span, the receiving node and the transport to it. */
  target?: string | undefined
  transport?: string | undefined
  /**
   * For `send`, the status of its receipt. For `process`, `'postponed'` if the handler postponed the message. For
   * `settle`, `'cancelled'`, or `'sent'` if no acknowledgement is expected.
   */
  status?: string | undefined
  /** Set on the `send` and `process` spans of a replicated job. */
  replicated?: boolean | undefined
  /** The error code, if the operation failed. */
  error?: string | undefined
  /** Set if the trace was not sampled and the span exists only because of a failure. Its duration is then 0. */
  unsampled?: boolean | undefined
}

/** The data of `phoenix.telemetry.log.entry`: a node event of level `warn` or `error`, without any error message. */
export interface LogReport {
  peer: string
  at: number
  level: 'warn' | 'error'
  /** The kind of node event, such as `'handler-failed'` or `'dead-letter'`. */
  kind: string
  agent?: string | undefined
  /** The message type. */
  type?: string | undefined
  messageId?: string | undefined
  /** An error code, or else the class name of the error. */
  code?: string | undefined
  /** The event's other names and numbers. */
  fields: Record<string, string | number | boolean>
  /** The number of similar events that this entry stands for. */
  count: number
}

/** A control-plane event. `type` is its CloudEvents type, and the whole object is the event's data. */
export type ControlReport = { at: number; peer: string } & (
  | { type: 'phoenix.cluster.node.join'; name: string; region?: string | undefined; zone?: string | undefined }
  | { type: 'phoenix.cluster.node.leave'; name: string; reason: 'left' | 'failed' | 'restarted' }
  /** A placed agent became active on `peer`. */
  | { type: 'phoenix.agent.placement.response'; agent: string }
  /** `peer` is the destination. */
  | { type: 'phoenix.agent.migration.start' | 'phoenix.agent.migration.complete'; agent: string; from: string }
)

/** A dead letter without its data. */
export interface DeadLetterReport {
  /** The node that keeps it. */
  peer: string
  id: string
  agent: string
  type: string
  source: string
  code: string
  /** The error message, cut to 1,000 characters. */
  reason: string
  attempts: number
  at: number
  traceId?: string | undefined
  pipeline?: { id: string; stage: string; sequence: number } | undefined
  queue?: { name: string; topic: string } | undefined
}

/** A message that is not replicated, and that a handler is running or its sender is holding until a due time. */
export interface JobReport {
  /** The worker of a `running` job, and the sender of a `scheduled` one. */
  peer: string
  id: string
  agent: string
  type: string
  source: string
  state: 'running' | 'scheduled'
  /** The attempts so far, including a running one. */
  attempts: number
  /** When the running attempt started, or when the job is due. */
  at: number
  /** The error code of the last attempt of a `scheduled` job. */
  code?: string | undefined
  /** Set if the job's trace is sampled. */
  traceId?: string | undefined
}

export const TRACE_ID = f.matching(/^[0-9a-f]{32}$/)
export const JOB_STATES = ['running', 'scheduled'] as const

const limit = f.integer(0, MAX_ITEMS)

const SELECTION = f.map({
  state: f.oneOf(JOB_STATES),
  agent: f.optional(f.string),
  messageId: f.optional(f.string),
  limit
})

/** Selects the `JobReport`s of one state. */
export type JobSelection = f.Infer<typeof SELECTION>

/** The type and data of a report. */
export type Report =
  | { type: 'phoenix.health.status.report'; data: HealthReport }
  | { type: 'phoenix.telemetry.metric.update'; data: MetricReport }
  | { type: 'phoenix.telemetry.trace.span'; data: SpanReport }
  | { type: 'phoenix.telemetry.log.entry'; data: LogReport }
  | { type: ControlReport['type']; data: ControlReport }

export const OPERATIONS = {
  trace: f.map({ traceId: TRACE_ID }),
  locate: f.map({ messageId: f.string }),
  letters: f.map({ agent: f.optional(f.string), limit }),
  replay: f.map({ letter: f.string }),
  drop: f.map({ letter: f.string }),
  jobs: SELECTION
}

/** What an observer asks a node to do. */
export type Operation = f.Tagged<'op', typeof OPERATIONS>

/** `id` is chosen by the observer, and is repeated in the answer. */
export type Call = Operation & { id: number }

/** An `item` or `end` frame. Only the latter can have an `error`. */
export interface Answer {
  id: number
  value?: unknown
  error?: { code: string; message: string } | undefined
}
