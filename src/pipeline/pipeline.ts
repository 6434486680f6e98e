import type { Payload } from '../../protocols/envelope/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { PipelineStats } from '../../protocols/pipeline/messages.ts'
import { DRAIN_TIMEOUT_MS } from '../agent/handler-queue.ts'
import type { Clock } from '../base/ports.ts'
import type { LostItem } from '../delivery/sender/lost-item.ts'
import { checkWait } from '../messaging/options.ts'
import { parentOf } from '../messaging/trace-context.ts'
import { lossError, type PipelineDriver } from './driver.ts'
import { parseReconfiguration, type StageOptions } from './options.ts'
import { checkSource, type PipelineSource, processSource } from './process.ts'
import { type ItemOptions, submit } from './submission.ts'
import { type WaitOptions, withBoundedSignal } from './wait.ts'

export interface CloseOptions {
  /** Lets what is in flight finish first. Default true. */
  drain?: boolean | undefined
  /** ms; what is in flight then is cancelled. Default 25,000. */
  timeout?: number | undefined
}

/**
 * A pipeline that this node coordinates. It is itself a transform of `it-pipe`.
 *
 * @example
 * for await (const result of pipeline.process(source)) {}
 * await pipe(source, pipeline, sink)
 */
export interface Pipeline extends AsyncDisposable {
  (source: PipelineSource): AsyncGenerator<Payload, void, undefined>
  readonly id: string
  /**
   * The last stage's results, in the order of the source. Pulls no item while the pipeline is full; returning early
   * cancels what is in flight and closes the source. Throws `ERR_PIPELINE` when a stage failed for good under 'stop' or
   * 'retry' (`details`: stage, sequence, attempts, unfinished; `cause`: the stage's error), `ERR_STOPPED` when closed,
   * `ERR_ABORTED` and `ERR_TIMEOUT` (no bound by default) as the caller says, `ERR_CONFIG` at once for no iterable.
   */
  process(source: PipelineSource, options?: ItemOptions): AsyncGenerator<Payload, void, undefined>
  /**
   * One item; resolves with its result. An abort or a `timeout` (default: none) withdraws it.
   * Throws `ERR_PIPELINE` when it was lost, whatever the policy; `ERR_BACKPRESSURE`, `ERR_QUEUE_FULL`, `ERR_STOPPED` when it
   * was not taken.
   */
  send(item: unknown, options?: ItemOptions): Promise<Payload>
  /** Items that enter from now on take these stages. Resolves when nothing is on the old ones. Throws `ERR_CONFIG`. */
  reconfigure(change: WaitOptions & { stages: readonly StageOptions[] }, options?: WaitOptions): Promise<void>
  stats(): PipelineStats
  /** The last 1,000, oldest first. */
  deadLetters(): LostItem[]
  /** Takes no more items. Safe to call twice. */
  close(options?: CloseOptions): Promise<void>
}

export interface PipelineComponents {
  driver: PipelineDriver
  overflow: 'buffer' | 'reject'
  clock: Clock
  letters: readonly LostItem[]
  /** Called once, when the pipeline has ended. */
  closed: () => Promise<void>
}

export function createPipeline({ driver, overflow, clock, letters, closed }: PipelineComponents): Pipeline {
  const { id } = driver
  let closing: Promise<void> | undefined

  async function send(item: unknown, options: ItemOptions = {}): Promise<Payload> {
    const trace = parentOf(options.trace)
    const outcome = await withBoundedSignal(clock, `send to pipeline '${id}'`, options, (signal) =>
      submit(driver, item, overflow, signal, trace)
    )
    if (outcome.status === 'done') return outcome.result
    throw lossError(id, outcome.reason, outcome.loss, [outcome.sequence])
  }

  async function reconfigure(
    change: WaitOptions & { stages: readonly StageOptions[] },
    options: WaitOptions = {}
  ): Promise<void> {
    const { stages, ...wait } = parseReconfiguration(change)
    if (driver.door.closed !== undefined) throw driver.door.closed
    await withBoundedSignal(clock, `reconfiguration of pipeline '${id}'`, { ...wait, ...options }, () =>
      driver.reconfigure(stages)
    )
  }

  async function end({ drain = true, timeout = DRAIN_TIMEOUT_MS }: CloseOptions): Promise<void> {
    const error = new MeshError('ERR_STOPPED', `pipeline '${id}' is closed`, { details: { pipeline: id } })
    driver.door.close(error)
    // What does not finish in time is cancelled; that is no failure of `close`.
    if (drain) await withBoundedSignal(clock, 'close', { timeout }, () => driver.idle()).catch(() => {})
    driver.abort(error)
    await closed()
  }

  const process = (source: PipelineSource, options: ItemOptions = {}) => {
    checkWait(options)
    checkSource(source)
    return processSource<Payload>(driver, source, options, clock, parentOf(options.trace))
  }
  const close = (options: CloseOptions = {}) => (closing ??= end(options))
  const transform = (source: PipelineSource) => process(source)
  return Object.assign(transform, {
    id,
    process,
    send,
    reconfigure,
    stats: () => driver.stats(),
    deadLetters: () => [...letters],
    close,
    [Symbol.asyncDispose]: () => close()
  })
}
