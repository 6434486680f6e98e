/** Identifiers and limits of the monitoring protocol. */

/** Monitoring protocol id. The lane is always `normal`. */
export const MONITORING = '/phoenix/monitoring/1.0.0'

/** Frame kinds. All consume credit. */
export const Kind = {
  watch: 0x10,
  unwatch: 0x11,
  report: 0x12,
  denied: 0x13,
  call: 0x14,
  item: 0x15,
  end: 0x16
} as const

/** The CloudEvents types of the reports that are not control-plane events. */
export const ReportType = {
  health: 'phoenix.health.status.report',
  metrics: 'phoenix.telemetry.metric.update',
  span: 'phoenix.telemetry.trace.span',
  log: 'phoenix.telemetry.log.entry'
} as const

/** The CloudEvents types of the control-plane events. */
export const ControlType = {
  join: 'phoenix.cluster.node.join',
  leave: 'phoenix.cluster.node.leave',
  placed: 'phoenix.agent.placement.response',
  moving: 'phoenix.agent.migration.start',
  moved: 'phoenix.agent.migration.complete'
} as const

/** The agent name in the `source` of a report. */
export const REPORTER = 'phoenix.monitoring'

/** Fits the smallest frame limit that a node can have. */
export const MAX_FRAME_BYTES = 60 * 1024
/** A receiver cuts longer names, types and codes. */
export const MAX_TEXT_CHARS = 256
/** A receiver cuts longer error messages. */
export const MAX_REASON_CHARS = 1_000
/** Entries in one list of a report. */
export const MAX_ENTRIES = 256
/** Failed attempts in one span. */
export const MAX_FAILURES = 16
/** Items in the answer to one call. */
export const MAX_ITEMS = 1_000
/** A node stops reporting to an observer that has not repeated `watch` for this long. */
export const LEASE_MS = 30_000
/** The range of the report interval. */
export const MIN_INTERVAL_MS = 1_000
export const MAX_INTERVAL_MS = 10_000
