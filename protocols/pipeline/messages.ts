/** The tables of a pipeline coordinator's replies. */

import * as f from '../envelope/control/fields.ts'
import { MAX_NAME_BYTES } from '../point-to-point/constants.ts'
import { MAX_ERROR_CHARS, MAX_NAME_CHARS, MAX_STAGES } from './constants.ts'

const { count } = f
const duration = f.number(0)
const name = f.chars(MAX_NAME_CHARS, 1)

const REPLY = f.variant('status', {
  done: f.map({ sequence: count, result: f.unchecked() }),
  /** A failed item. `reason` is the outcome of the stage's error policy. */
  lost: f.map({
    sequence: count,
    reason: f.oneOf(['skipped', 'dead-lettered', 'stopped']),
    stage: name,
    attempts: count,
    error: f.map({ name: f.chars(256), code: f.chars(256), message: f.chars(MAX_ERROR_CHARS), retryable: f.flag })
  })
})

const LATENCY = f.map({ count, p50: duration, p90: duration, p99: duration, max: duration })

const STAGE = f.map({
  name,
  agent: f.name(MAX_NAME_BYTES),
  in: count,
  out: count,
  failed: count,
  retried: count,
  skipped: count,
  deadLettered: count,
  queued: count,
  running: count,
  latency: LATENCY
})

const STATS = f.map({
  id: name,
  entered: count,
  completed: count,
  inFlight: count,
  highWatermark: count,
  stages: f.array(STAGE, MAX_STAGES)
})

/** The reply to `phoenix.pipeline.process`. */
export type ProcessReply = f.Infer<typeof REPLY>

/** Durations of successful attempts, in ms. */
export type StageLatency = f.Infer<typeof LATENCY>
export type StageStats = f.Infer<typeof STAGE>
/** The reply to `phoenix.pipeline.stats`, and the result of `pipeline.stats()`. */
export type PipelineStats = f.Infer<typeof STATS>

/** Throws `ERR_MALFORMED` with the path of the invalid field. */
export function parseProcessReply(data: unknown): ProcessReply {
  return f.parse(REPLY, data, 'reply of a pipeline')
}

/** Throws `ERR_MALFORMED` with the path of the invalid field. */
export function parsePipelineStats(data: unknown): PipelineStats {
  return f.parse(STATS, data, 'statistics of a pipeline')
}
