/** Pipeline options, with their defaults and validation. */

import * as v from 'valibot'
import { MeshError } from '../../protocols/errors.ts'
import { MAX_NAME_CHARS, MAX_STAGES } from '../../protocols/pipeline/constants.ts'
import { MAX_NAME_BYTES } from '../../protocols/point-to-point/constants.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import { DEFAULT_MAX_RETRIES, DEFAULTED_OPTIONS, RETRY_BASE, RETRY_MAX } from '../base/core/retry.ts'
import { isDuration } from '../messaging/options/options.ts'
import type { WaitOptions } from '../messaging/types.ts'
import type { OnError, StagePlan } from './core/types.ts'

export type PipelineWaitOptions = WaitOptions

export interface StageOptions {
  /** The request type that the stage's agent handles with `handle(name, …)`. Unique within the pipeline. */
  name: string
  agent: string
  /** Calls in flight across all workers of the stage. Default 1: raise it to use a pool. */
  concurrency?: number | undefined
  /**
   * What happens to an item that fails with no retries left. `'stop'` fails its `send()` or its `process()` loop with
   * `ERR_PIPELINE`. `'retry'`, the default, does the same, but enables retries. `'skip'` drops the item, and
   * `'dead-letter'` keeps it as a dead letter. The items of other calls are not affected.
   */
  onError?: OnError | undefined
  /** Attempts after the first. Default 3 with `'retry'`, otherwise 0. */
  retries?: number | undefined
  /** Base retry delay in ms. It doubles with each attempt, and each retry waits a random part of it. Default 100. */
  retryDelay?: number | undefined
  /** Cap on the retry delay, in ms. Default 5,000. */
  maxRetryDelay?: number | undefined
  /**
   * How long transient errors cost an item no retry, in ms. Default with `'retry'` and without `retries`: the handler's
   * option, or else one hour.
   */
  retryFor?: number | undefined
  /**
   * An item becomes a dead letter once this many workers were lost while they ran it, even if it has retries left.
   * `onError` then applies as usual. Default 3, or `retries + 1` if `retries` is set higher: a partition looks like a
   * crash, and must not cut short the retries that a program asked for.
   */
  maxCrashes?: number | undefined
  /** ms that one attempt may take. By default it lasts while its worker is alive, up to the handler's `maxDuration`. */
  timeout?: number | undefined
}

/** `signal` and `timeout` bound the wait until other nodes can find the pipeline. */
export interface PipelineOptions extends WaitOptions {
  stages: readonly StageOptions[]
  /** What `send` does at the high watermark: `'buffer'`, the default, waits; `'reject'` throws `ERR_BACKPRESSURE`. */
  overflow?: 'buffer' | 'reject' | undefined
  /**
   * Maximum items of each `process()` loop, including unread results, and of all `send()` calls together. Default 1,000.
   * With `'buffer'`, the same number of `send()` calls may wait, and further calls fail with `ERR_QUEUE_FULL`.
   */
  highWatermark?: number | undefined
}

export interface PipelinePlan {
  stages: StagePlan[]
  overflow: 'buffer' | 'reject'
  highWatermark: number
}

/** The same rule as in `node.agent`. */
const AGENT = `must be an agent’s name of 1 to ${MAX_NAME_BYTES} bytes`
const NAME = `must be a string of 1 to ${MAX_NAME_CHARS} characters`
const WHOLE = 'must be a whole number'
const name = v.pipe(v.string(NAME), v.minLength(1, NAME), v.maxLength(MAX_NAME_CHARS, NAME))
const whole = (min: number, max: number) =>
  v.pipe(
    v.number(WHOLE),
    v.safeInteger(WHOLE),
    v.minValue(min, `must be at least ${min}`),
    v.maxValue(max, `must be at most ${max}`)
  )
/** ms, up to a day. */
const duration = v.pipe(
  v.number('must be a number of ms'),
  v.minValue(0, 'must be 0 ms or more'),
  v.maxValue(86_400_000, 'must be at most one day (86,400,000 ms)')
)

const stage = v.pipe(
  v.strictObject({
    name,
    agent: v.pipe(v.string(AGENT), v.minLength(1, AGENT), v.maxBytes(MAX_NAME_BYTES, AGENT)),
    concurrency: v.optional(whole(1, 10_000), 1),
    onError: v.optional(
      v.picklist(['stop', 'skip', 'retry', 'dead-letter'], 'must be stop, skip, retry or dead-letter'),
      'retry'
    ),
    retries: v.optional(whole(0, 1_000_000)),
    retryDelay: v.optional(duration),
    maxRetryDelay: v.optional(duration),
    retryFor: v.optional(v.custom<number>(isDuration, 'must be a number of ms')),
    maxCrashes: v.optional(whole(1, 1_000_000)),
    timeout: v.optional(v.pipe(duration, v.minValue(1, 'must be 1 ms or more')))
  }),
  v.transform(
    (given): StagePlan => ({
      ...given,
      retryDelay: given.retryDelay ?? RETRY_BASE,
      maxRetryDelay: given.maxRetryDelay ?? RETRY_MAX,
      explicit: DEFAULTED_OPTIONS.filter((name) =>
        name === 'maxRetries' ? given.retries !== undefined || given.onError !== 'retry' : given[name] !== undefined
      ),
      maxCrashes: given.maxCrashes ?? Math.max(3, (given.retries ?? 0) + 1),
      repeatable: given.retries !== 0,
      timeout: given.timeout ?? Number.POSITIVE_INFINITY,
      retries: given.retries ?? (given.onError === 'retry' ? DEFAULT_MAX_RETRIES : 0)
    })
  )
)

const stages = v.pipe(
  v.array(stage, 'must be a list of stages'),
  v.minLength(1, 'must have at least one stage'),
  v.maxLength(MAX_STAGES, `must have at most ${MAX_STAGES} stages`),
  v.check((list) => new Set(list.map((one) => one.name)).size === list.length, 'must not name a stage twice')
)

/** Wait options are accepted here and validated where they are used. */
const wait = { signal: v.optional(v.any()), timeout: v.optional(v.any()) }

const options = v.strictObject({
  ...wait,
  stages,
  overflow: v.optional(v.picklist(['buffer', 'reject'], 'must be buffer or reject'), 'buffer'),
  highWatermark: v.optional(whole(1, 1_000_000), 1_000)
})

const reconfiguration = v.strictObject({ ...wait, stages })

/** Throws `ERR_CONFIG` naming the key. */
export function parsePipelineOptions(given: unknown): PipelinePlan & WaitOptions {
  return parse(options, given)
}

/** Throws `ERR_CONFIG` naming the key. */
export function parseReconfiguration(given: unknown): { stages: StagePlan[] } & WaitOptions {
  return parse(reconfiguration, given)
}

/** Throws `ERR_CONFIG` for an invalid id. */
export function checkPipelineId(id: unknown): asserts id is string {
  if (typeof id !== 'string' || !/^[\w.-]+$/.test(id) || id.length > MAX_NAME_CHARS) {
    throw invalidOption('id', `1 to ${MAX_NAME_CHARS} of the characters A-Z a-z 0-9 . _ -`)
  }
}

function parse<Schema extends v.GenericSchema>(schema: Schema, given: unknown): v.InferOutput<Schema> {
  const parsed = v.safeParse(schema, given, { abortEarly: true })
  if (parsed.success) return parsed.output
  const [issue] = parsed.issues
  const key = v.getDotPath(issue) ?? 'options'
  const what = issue.type === 'strict_object' && issue.expected === 'never' ? 'is not a known option' : issue.message
  throw new MeshError('ERR_CONFIG', `pipeline: ${key} ${what}`, { details: { key } })
}
