/** The public `Pipeline` handle. */

import type { Payload, TraceContext } from '../../protocols/envelope/message/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { PipelineStats } from '../../protocols/pipeline/messages.ts'
import { DRAIN_TIMEOUT_MS } from '../agent/handlers/handler-queue.ts'
import { Cancellation } from '../base/cancellation.ts'
import { aborted, withDeadline } from '../base/deadline.ts'
import type { Clock } from '../base/ports.ts'
import type { LostItem } from '../delivery/sender/dead-letters/lost-item.ts'
import { checkWait } from '../messaging/options/options.ts'
import { parentOf } from '../messaging/trace-context.ts'
import type { WaitOptions } from '../messaging/types.ts'
import { lossError, type PipelineDriver } from './driver.ts'
import { parseReconfiguration, type StageOptions } from './options.ts'
import { type PipelineSource, processSource } from './process.ts'
import { openItems } from './source.ts'
import { closingOnError, type ItemOptions, type Outcome, submit } from './submission.ts'

export interface CloseOptions {
  /** Whether items in flight may finish first. Default true. */
  drain?: boolean | undefined
  /** Time in ms after which unfinished items are cancelled. Default 25,000. */
  timeout?: number | undefined
}

/**
 * A pipeline that this node coordinates. It can be used directly as an `it-pipe` transform.
 *
 * @example
 * for await (const result of pipeline.process(source)) {}
 * await pipe(source, pipeline, sink)
 */
export interface Pipeline extends AsyncDisposable {
  (source: PipelineSource): AsyncGenerator<Payload, void, undefined>
  readonly id: string
  /**
   * Yields the last stage's results in source order. It reads up to `highWatermark` items ahead of the loop, but
   * acknowledges a subscription's message only after the loop has finished with it. Returning early cancels the items in
   * flight and closes the source. There is no timeout by default.
   *
   * Throws `ERR_PIPELINE` if one of its own items exhausts its attempts under 'stop' or 'retry'. Its `details` are `stage`,
   * `sequence`, `attempts` and `unfinished`, and its `cause` is the stage's error. Also throws `ERR_STOPPED` once
   * closed, `ERR_ABORTED`, `ERR_TIMEOUT`, and `ERR_CONFIG` immediately if `source` is not iterable or was already read.
   */
  process(source: PipelineSource, options?: ItemOptions): AsyncGenerator<Payload, void, undefined>
  /**
   * Processes one item and resolves with its result. An abort or a `timeout` (default: none) cancels it. Rejects with
   * `ERR_PIPELINE` if the item fails under any policy, and with `ERR_BACKPRESSURE`, `ERR_QUEUE_FULL` or `ERR_STOPPED`
   * if it is not accepted.
   */
  send(item: unknown, options?: ItemOptions): Promise<Payload>
  /**
   * Sets the stages for new items. Resolves when the previous stages have drained. Rejects with `ERR_CONFIG` for
   * invalid stages.
   */
  reconfigure(change: WaitOptions & { stages: readonly StageOptions[] }, options?: WaitOptions): Promise<void>
  stats(): PipelineStats
  /** The latest 1,000 dead letters, oldest first. */
  deadLetters(): LostItem[]
  /** Stops accepting items, and finishes or fails those that it has accepted. Safe to call twice. */
  close(options?: CloseOptions): Promise<void>
}

export interface PipelineComponents {
  driver: PipelineDriver
  overflow: 'buffer' | 'reject'
  clock: Clock
  deadLetters: () => LostItem[]
  /** Called once, when the pipeline begins to close. `ended` resolves when it has no items left. */
  closed: (ended: Promise<void>) => Promise<void>
}

export function createPipeline({ driver, overflow, clock, deadLetters, closed }: PipelineComponents): Pipeline {
  const { id } = driver
  let closing: Promise<void> | undefined

  /** Calls `start`, unless the wait is invalid or already aborted, and bounds the wait for its result. */
  function bounded<T>(what: string, wait: WaitOptions, start: () => Promise<T>): Promise<T> {
    checkWait(wait)
    const { signal, timeout } = wait
    if (signal?.aborted) throw aborted(signal)
    const late = (): MeshError =>
      new MeshError('ERR_TIMEOUT', `${what} pipeline '${id}' took longer than ${timeout} ms`, { details: { timeout } })
    return withDeadline(start(), clock, wait, late)
  }

  async function submitWithin(item: unknown, wait: WaitOptions, trace: TraceContext | undefined): Promise<Outcome> {
    const cancellation = new Cancellation()
    try {
      return await bounded('send to', wait, () => submit(driver, item, overflow, cancellation, trace))
    } catch (error) {
      cancellation.abort(error)
      throw error
    }
  }

  async function sendItem(item: unknown, options: ItemOptions = {}): Promise<Payload> {
    const trace = parentOf(options.trace)
    const isBounded = options.signal !== undefined || options.timeout !== undefined
    const outcome = await (isBounded
      ? submitWithin(item, options, trace)
      : submit(driver, item, overflow, undefined, trace))
    if (outcome.status === 'done') return outcome.result
    throw lossError(id, outcome.reason, outcome.loss, [outcome.sequence])
  }

  async function reconfigure(
    change: WaitOptions & { stages: readonly StageOptions[] },
    options: WaitOptions = {}
  ): Promise<void> {
    const { stages, ...wait } = parseReconfiguration(change)
    if (driver.admission.closed !== undefined) throw driver.admission.closed
    await bounded('reconfiguration of', { ...wait, ...options }, () => driver.reconfigure(stages))
  }

  async function end({ drain = true, timeout = DRAIN_TIMEOUT_MS }: CloseOptions): Promise<void> {
    const error = new MeshError('ERR_STOPPED', `pipeline '${id}' is closed`, { details: { pipeline: id } })
    // A drain timeout cancels the remaining items but does not fail `close`.
    if (drain) await withDeadline(driver.drain(error), clock, { timeout }).catch(() => {})
    driver.abort(error)
  }

  const process = (source: PipelineSource, options: ItemOptions = {}) => {
    const items = openItems(source)
    try {
      checkWait(options)
      return processSource<Payload>(driver, items, options, clock, parentOf(options.trace))
    } catch (error) {
      void items.close()
      throw error
    }
  }
  const close = (options: CloseOptions = {}) => (closing ??= closed(end(options)))
  const transform = (source: PipelineSource) => process(source)
  return Object.assign(transform, {
    id,
    process,
    send: (item: unknown, options?: ItemOptions) => closingOnError(item, sendItem(item, options)),
    reconfigure,
    stats: () => driver.stats(),
    deadLetters,
    close,
    [Symbol.asyncDispose]: () => close()
  })
}
