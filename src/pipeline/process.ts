/** Implements `pipeline.process()`: feeds an iterable through a pipeline and yields the results. */

import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Clock } from '../base/ports.ts'
import { ReadAhead } from '../base/read-ahead.ts'
import { discardSource } from '../base/source.ts'
import { currentRun } from '../messaging/trace-context.ts'
import type { WaitOptions } from '../messaging/types.ts'
import type { BatchOwner, PipelineDriver } from './driver.ts'
import type { ItemSource } from './source.ts'
import { itemOf } from './submission.ts'

/** The input of `process` and `pipe`. */
export type PipelineSource<T = unknown> = AsyncIterable<T> | Iterable<T>

const DONE = { done: true, value: undefined } as const

/**
 * Yields results in source order. Reading starts at the first `next()`, and runs up to `highWatermark` items ahead. A
 * source error is thrown after the results of earlier items. An abort or timeout takes effect immediately.
 */
export function processSource<R>(
  driver: PipelineDriver,
  source: ItemSource,
  { signal, timeout }: WaitOptions,
  clock: Clock,
  trace: TraceContext | undefined
): AsyncGenerator<R, void, undefined> {
  const loop = new ProcessLoop(driver, source, trace)
  const abort = (): void =>
    void loop.end(new MeshError('ERR_ABORTED', 'process() was aborted.', { cause: signal?.reason }))
  const late = (): void => void loop.end(new MeshError('ERR_TIMEOUT', `process() timed out after ${timeout} ms.`))

  async function* read(): AsyncGenerator<R, void, undefined> {
    if (signal?.aborted) abort()
    else loop.start()
    signal?.addEventListener('abort', abort, { once: true })
    const timer = timeout === undefined ? undefined : clock.after(timeout, late)
    try {
      for (;;) {
        const step = await loop.next()
        if (step.done) return
        yield step.value as R
      }
    } finally {
      timer?.cancel()
      signal?.removeEventListener('abort', abort)
      await loop.end()
    }
  }

  // A generator's own `return()` runs no `finally` before the first `next()`, and waits for a pending one.
  const results = read()
  const leave = results.return.bind(results)
  results.return = async (value) => (await Promise.all([loop.end(), leave(value)]))[1]
  return results
}

/** The state of one `process()` call. */
class ProcessLoop implements BatchOwner {
  readonly trace: TraceContext | undefined
  readonly isInHandler = currentRun() !== undefined
  readonly #driver: PipelineDriver
  readonly #source: ItemSource
  readonly #inFlight = new Set<number>()
  /** The unread results are those from `#nextResult` on. */
  #results: unknown[] = []
  #nextResult = 0
  #readAhead: ReadAhead | undefined
  /** False once the source has ended or failed, or nothing more may enter. */
  #isReading = true
  /** A `next()` on the source is pending, and would block a `return()`. */
  #isPulling = false
  /** An item was taken from the source and has failed, so the source must not be acknowledged. */
  #hasFailedItem = false
  /** Thrown after the results of the items in flight. */
  #failure: { cause: unknown } | undefined
  /** The abort or timeout error. It is thrown at once. */
  #givenUp: MeshError | undefined
  #ended: Promise<unknown> | undefined
  #wakeReader: (() => void) | undefined
  #wakePump: (() => void) | undefined

  constructor(driver: PipelineDriver, source: ItemSource, trace: TraceContext | undefined) {
    this.trace = trace
    this.#driver = driver
    this.#source = source
  }

  start(): void {
    if (this.#source.isAsync) this.#readAhead = new ReadAhead()
    void this.#pump(this.#driver.openBatch(this))
  }

  async next(): Promise<IteratorResult<unknown, undefined>> {
    for (;;) {
      if (this.#givenUp !== undefined) throw this.#givenUp
      if (this.#ended !== undefined) return DONE
      if (this.#nextResult < this.#results.length) return { done: false, value: this.#takeResult() }
      if (this.#inFlight.size === 0) {
        if (!this.#hasFailedItem) this.#readAhead?.finished()
        if (this.#failure !== undefined) throw this.#failure.cause
        if (!this.#isReading) return DONE
      }
      await new Promise<void>((resolve) => {
        this.#wakeReader = resolve
      })
    }
  }

  #takeResult(): unknown {
    const value = this.#results[this.#nextResult]
    this.#results[this.#nextResult++] = undefined
    if (this.#readAhead !== undefined) this.#readAhead.results++
    if (this.#nextResult >= this.#driver.highWatermark) {
      this.#results = this.#results.slice(this.#nextResult)
      this.#nextResult = 0
    }
    this.#resumePump()
    return value
  }

  /** Cancels the items in flight and closes the source. With `error`, the loop throws it. */
  end(error?: MeshError): Promise<unknown> {
    if (this.#ended !== undefined) return this.#ended
    this.#givenUp = error
    this.#stopReading()
    for (const sequence of this.#inFlight) this.#driver.withdraw(sequence)
    this.#driver.closeBatch(this)
    this.#results = []
    const readAhead = this.#readAhead
    readAhead?.abandon()
    const closed = this.#source.close().then(() => {
      if (readAhead !== undefined) readAhead.state = 'closed'
    })
    return (this.#ended = this.#isPulling ? Promise.resolve() : closed)
  }

  interrupt(error: MeshError): void {
    if (this.#isReading) this.#fail(error)
  }

  finished(sequence: number, value: unknown): void {
    this.#inFlight.delete(sequence)
    this.#results.push(value)
    this.#resumeReader()
  }

  lost(sequence: number): void {
    this.#inFlight.delete(sequence)
    this.#resumePump()
    this.#resumeReader()
  }

  stopped(sequence: number, _loss: unknown, error: MeshError): void {
    this.#inFlight.delete(sequence)
    // The first failed item explains the gap in the results, so it replaces an error of the source.
    if (!this.#hasFailedItem) this.#failure = undefined
    this.#hasFailedItem = true
    this.#fail(error)
  }

  #fail(cause: unknown): void {
    this.#failure ??= { cause }
    this.#stopReading()
  }

  #stopReading(): void {
    this.#isReading = false
    this.#resumePump()
    this.#resumeReader()
  }

  #resumeReader(): void {
    this.#wakeReader?.()
    this.#wakeReader = undefined
  }

  #resumePump(): void {
    this.#wakePump?.()
    this.#wakePump = undefined
  }

  async #pump(batch: number): Promise<void> {
    const source = this.#source
    const readAhead = this.#readAhead
    try {
      while (this.#isReading) {
        if (this.#inFlight.size + this.#results.length - this.#nextResult >= this.#driver.highWatermark) {
          await new Promise<void>((resolve) => {
            this.#wakePump = resolve
          })
          continue
        }
        this.#isPulling = true
        const step = source.isAsync ? await readAhead!.pull(source.items) : source.items.next()
        this.#isPulling = false
        if (step.done) {
          if (readAhead !== undefined) readAhead.state = 'closed'
          return this.#stopReading()
        }
        readAhead?.taken()
        if (this.#isReading) this.#enter(step.value, batch)
        else {
          this.#hasFailedItem = true
          discardSource(step.value)
        }
      }
    } catch (cause) {
      this.#hasFailedItem ||= !this.#isPulling
      this.#isPulling = false
      this.#fail(cause)
    }
  }

  #enter(value: unknown, batch: number): void {
    const item = itemOf(value)
    // An item may fail before `enter` returns.
    this.#inFlight.add(this.#driver.nextSequence)
    this.#driver.enter(item, this, batch)
  }
}
