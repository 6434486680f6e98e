/** Implements `pipeline.process()`: feeds an iterable through a pipeline and yields the results. */

import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import type { Clock } from '../base/ports.ts'
import type { WaitOptions } from '../messaging/types.ts'
import type { ItemOwner, PipelineDriver } from './driver.ts'
import { itemOf } from './submission.ts'

/** The input of `process` and `pipe`. */
export type PipelineSource<T = unknown> = AsyncIterable<T> | Iterable<T>

/** Throws `ERR_CONFIG` unless the source is iterable. */
export function checkSource(source: unknown): void {
  const given: object = Object(source)
  if (Symbol.asyncIterator in given || Symbol.iterator in given) return
  throw invalidOption('source', 'an iterable or an async iterable. For a single item, use send().')
}

/**
 * Yields results in source order. Reading starts at the first `next()` and runs ahead while the pipeline has capacity.
 * A source error is thrown after the results of earlier items. An abort or timeout takes effect immediately.
 */
export async function* processSource<R>(
  driver: PipelineDriver,
  source: PipelineSource,
  { signal, timeout }: WaitOptions,
  clock: Clock,
  trace: TraceContext | undefined
): AsyncGenerator<R, void, undefined> {
  const aborted = () => new MeshError('ERR_ABORTED', 'process() was aborted.', { cause: signal?.reason })
  if (signal?.aborted) throw aborted()
  const run = new Run(driver, source, trace)
  const abort = () => run.fail(aborted())
  signal?.addEventListener('abort', abort, { once: true })
  const late = () => run.fail(new MeshError('ERR_TIMEOUT', `process() timed out after ${timeout} ms.`))
  const timer = timeout === undefined ? undefined : clock.after(timeout, late)
  try {
    for (;;) {
      const step = await run.next()
      if (step.done) return
      yield step.value as R
    }
  } finally {
    timer?.cancel()
    signal?.removeEventListener('abort', abort)
    await run.end()
  }
}

/** The state of one `process()` call. Its buffered results count against the pipeline's capacity. */
class Run implements ItemOwner {
  readonly trace: TraceContext | undefined
  readonly #driver: PipelineDriver
  readonly #source: AsyncIterator<unknown> | Iterator<unknown>
  readonly #over = new AbortController()
  readonly #inFlight = new Set<number>()
  readonly #results: unknown[] = []
  #stopped: MeshError | undefined
  /** The abort or timeout error. It takes precedence over buffered results. */
  #givenUp: MeshError | undefined
  /** The source has no more items and needs no `return`. */
  #sourceEnded = false
  /** Nothing more will enter: the source ended, or `failure` came first. */
  #allEntered = false
  #failure: { cause: unknown } | undefined
  /** A `next()` on the source is pending, and would block a `return()`. */
  #pulling = false
  #wake: () => void = () => {}

  constructor(driver: PipelineDriver, source: PipelineSource, trace: TraceContext | undefined) {
    this.trace = trace
    this.#driver = driver
    const given = Object(source) as PipelineSource
    this.#source = Symbol.asyncIterator in given ? given[Symbol.asyncIterator]() : given[Symbol.iterator]()
    void this.#pump()
  }

  async next(): Promise<IteratorResult<unknown, undefined>> {
    for (;;) {
      if (this.#givenUp !== undefined) throw this.#givenUp
      if (this.#results.length > 0) {
        const value = this.#results.shift()
        this.#driver.release()
        return { done: false, value }
      }
      if (this.#stopped !== undefined) throw this.#stopped
      if (this.#allEntered && this.#inFlight.size === 0) {
        if (this.#failure !== undefined) throw this.#failure.cause
        return { done: true, value: undefined }
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    }
  }

  /** Ends the run immediately. */
  fail(error: MeshError): void {
    this.#givenUp ??= error
    this.#over.abort()
    this.#wake()
  }

  /** Cancels the items in flight and closes the source if it has not ended. */
  async end(): Promise<void> {
    this.#over.abort()
    for (const sequence of this.#inFlight) this.#driver.withdraw(sequence)
    this.#inFlight.clear()
    for (const _ of this.#results.splice(0)) this.#driver.release()
    if (this.#sourceEnded) return
    this.#sourceEnded = true
    const closed = this.#source.return?.()
    if (this.#pulling) Promise.resolve(closed).catch(() => {})
    else await closed
  }

  finished(sequence: number, value: unknown): void {
    this.#inFlight.delete(sequence)
    this.#results.push(value)
    this.#wake()
  }

  lost(sequence: number): void {
    this.#inFlight.delete(sequence)
    this.#wake()
  }

  stopped(sequence: number, _loss: unknown, error: MeshError): void {
    this.#inFlight.delete(sequence)
    this.#stopped ??= error
    this.#over.abort()
    this.#wake()
  }

  async #pump(): Promise<void> {
    const { signal } = this.#over
    const { admission } = this.#driver
    try {
      for (;;) {
        if (!admission.free) await admission.pass(() => {}, signal)
        if (signal.aborted) return
        this.#pulling = true
        const step = await this.#source.next()
        this.#pulling = false
        if (signal.aborted) return
        if (step.done) {
          this.#sourceEnded = true
          break
        }
        const item = itemOf(step.value)
        const enter = () => {
          this.#inFlight.add(this.#driver.enter(item, this))
        }
        if (admission.free) enter()
        else await admission.pass(enter, signal)
      }
    } catch (cause) {
      if (signal.aborted) return
      // A source that threw has ended. If the pipeline closed instead, the source still needs `return()`.
      if (this.#pulling) this.#sourceEnded = true
      this.#pulling = false
      this.#failure = { cause }
    }
    this.#allEntered = true
    this.#wake()
  }
}
