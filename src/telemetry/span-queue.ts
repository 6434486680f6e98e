import { context, ROOT_CONTEXT } from '@opentelemetry/api'
import { type ExportResult, ExportResultCode, suppressTracing } from '@opentelemetry/core'
import type { ReadableSpan, SpanExporter, SpanProcessor } from '@opentelemetry/sdk-trace'
import type { Clock, Timer } from '../base/ports.ts'

/** Spans that wait, spans exported at once, ms that they wait for company, and ms that an export may take: those of OpenTelemetry's own processor. */
const MAX = 2_048
const BATCH = 512
const DELAY = 5_000
const PATIENCE = 30_000
/** ms for the last export. A guess: what stopping a node keeps back for leaving. */
const LAST = 1_000

/**
 * Spans on their way to an exporter: one batch at a time, and no more than it has room for. OpenTelemetry's `BatchSpanProcessor`
 * reads the process's clock, and does not say what it drops.
 */
export class SpanQueue implements SpanProcessor {
  onDropped: (spans: number) => void = () => {}
  readonly #exporter: SpanExporter
  readonly #close: () => Promise<void>
  readonly #clock: Clock
  #waiting: ReadableSpan[] = []
  #timer: Timer | undefined
  #exporting: Promise<void> | undefined
  #stopped = false

  /** `close`: what is to be done with the exporter at the end. */
  constructor(exporter: SpanExporter, close: () => Promise<void>, clock: Clock) {
    this.#exporter = exporter
    this.#close = close
    this.#clock = clock
  }

  onStart(): void {}

  onEnd(span: ReadableSpan): void {
    if (this.#stopped || this.#waiting.length === MAX) {
      this.onDropped(1)
      return
    }
    this.#waiting.push(span)
    this.#arm()
  }

  #arm(): void {
    if (this.#stopped || this.#exporting !== undefined || this.#waiting.length === 0) return
    if (this.#timer !== undefined && this.#waiting.length !== BATCH) return
    this.#timer?.cancel()
    this.#timer = this.#clock.after(this.#waiting.length < BATCH ? DELAY : 0, () => {
      this.#timer = undefined
      void this.#export().then(() => this.#arm())
    })
  }

  /** Never rejects. */
  #export(): Promise<void> {
    const batch = this.#waiting.splice(0, BATCH)
    this.#exporting = this.#give(batch).then((exported) => {
      this.#exporting = undefined
      if (!exported) this.onDropped(batch.length)
    })
    return this.#exporting
  }

  #give(batch: ReadableSpan[]): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const timer = this.#clock.after(PATIENCE, () => resolve(false))
    const settled = ({ code }: ExportResult): void => resolve(code === ExportResultCode.SUCCESS)
    try {
      // Whoever traces this process's HTTP has no use for these requests.
      context.with(suppressTracing(ROOT_CONTEXT), () => this.#exporter.export(batch, settled))
    } catch {
      resolve(false)
    }
    return promise.finally(() => timer.cancel())
  }

  /** Exports all that waits. */
  async forceFlush(): Promise<void> {
    await this.#exporting
    while (this.#waiting.length > 0) await this.#export()
    await this.#exporter.forceFlush?.()
  }

  /** The same, for a second at most. */
  async shutdown(): Promise<void> {
    if (this.#stopped) return
    this.#stopped = true
    this.#timer?.cancel()
    const { promise: late, resolve } = Promise.withResolvers<void>()
    const timer = this.#clock.after(LAST, resolve)
    await Promise.race([this.forceFlush().catch(() => {}), late])
    timer.cancel()
    if (this.#waiting.length > 0) this.onDropped(this.#waiting.splice(0).length)
    this.#close().catch(() => {})
  }
}
