/** Bounded queue that exports spans one batch at a time. */

import { context, ROOT_CONTEXT } from '@opentelemetry/api'
import { type ExportResult, ExportResultCode, suppressTracing } from '@opentelemetry/core'
import type { ReadableSpan, SpanExporter, SpanProcessor } from '@opentelemetry/sdk-trace'
import type { Clock, Timer } from '../base/ports.ts'

/** The defaults of OpenTelemetry's `BatchSpanProcessor`. */
const MAX_QUEUED = 2_048
const BATCH_SIZE = 512
const DELAY_MS = 5_000
const EXPORT_TIMEOUT_MS = 30_000
const SHUTDOWN_TIMEOUT_MS = 1_000

/** Replaces `BatchSpanProcessor`, which cannot use an injected clock and does not report drops. */
export class SpanQueue implements SpanProcessor {
  /** `failure` is set if an export failed and the previous one did not. */
  onDropped: (spans: number, failure?: string) => void = () => {}
  readonly #exporter: SpanExporter
  readonly #close: () => Promise<void>
  readonly #clock: Clock
  #waiting: ReadableSpan[] = []
  #timer: Timer | undefined
  #exporting: Promise<void> | undefined
  #stopped = false
  #isFailing = false

  /** `close` releases the exporter on shutdown. */
  constructor(exporter: SpanExporter, close: () => Promise<void>, clock: Clock) {
    this.#exporter = exporter
    this.#close = close
    this.#clock = clock
  }

  onStart(): void {}

  onEnd(span: ReadableSpan): void {
    if (this.#stopped || this.#waiting.length === MAX_QUEUED) {
      this.onDropped(1)
      return
    }
    this.#waiting.push(span)
    this.#arm()
  }

  #arm(): void {
    if (this.#stopped || this.#exporting !== undefined || this.#waiting.length === 0) return
    if (this.#timer !== undefined && this.#waiting.length !== BATCH_SIZE) return
    this.#timer?.cancel()
    this.#timer = this.#clock.after(this.#waiting.length < BATCH_SIZE ? DELAY_MS : 0, () => {
      this.#timer = undefined
      void this.#export().then(() => this.#arm())
    })
  }

  /** Never rejects. */
  #export(): Promise<void> {
    const batch = this.#waiting.splice(0, BATCH_SIZE)
    this.#exporting = this.#exportBatch(batch).then((failure) => {
      this.#exporting = undefined
      if (failure !== undefined) this.onDropped(batch.length, this.#isFailing ? undefined : failure)
      this.#isFailing = failure !== undefined
    })
    return this.#exporting
  }

  /** Resolves with the reason if the export fails. */
  #exportBatch(batch: ReadableSpan[]): Promise<string | undefined> {
    const { promise, resolve } = Promise.withResolvers<string | undefined>()
    const timer = this.#clock.after(EXPORT_TIMEOUT_MS, () => resolve(`no answer within ${EXPORT_TIMEOUT_MS} ms`))
    const settled = ({ code, error }: ExportResult): void =>
      resolve(code === ExportResultCode.SUCCESS ? undefined : reasonOf(error))
    try {
      // Keep HTTP instrumentation from tracing the export itself.
      context.with(suppressTracing(ROOT_CONTEXT), () => this.#exporter.export(batch, settled))
    } catch (error) {
      resolve(reasonOf(error))
    }
    return promise.finally(() => timer.cancel())
  }

  async forceFlush(): Promise<void> {
    await this.#exporting
    while (this.#waiting.length > 0) await this.#export()
    await this.#exporter.forceFlush?.()
  }

  /** Flushes for at most one second. */
  async shutdown(): Promise<void> {
    if (this.#stopped) return
    this.#stopped = true
    this.#timer?.cancel()
    const { promise: late, resolve } = Promise.withResolvers<void>()
    const timer = this.#clock.after(SHUTDOWN_TIMEOUT_MS, resolve)
    await Promise.race([this.forceFlush().catch(() => {}), late])
    timer.cancel()
    if (this.#waiting.length > 0) this.onDropped(this.#waiting.splice(0).length)
    this.#close().catch(() => {})
  }
}

/** A refused connection to a name with several addresses has a code and an empty message. */
function reasonOf(error: unknown): string {
  const { message, code } = (error ?? {}) as { message?: unknown; code?: unknown }
  return String(message || code || 'the exporter gave no reason')
}
