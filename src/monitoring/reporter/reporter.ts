import { LEASE_MS, ReportType } from '../../../protocols/monitoring/constants.ts'
import type {
  ControlReport,
  HealthReport,
  LogReport,
  MetricReport,
  Report
} from '../../../protocols/monitoring/messages.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { BufferedSpan } from '../../telemetry/buffered-span.ts'
import type { NodeTracer } from '../../telemetry/node-tracer.ts'
import { RecentLogs } from '../core/recent-logs.ts'

/** Spans that are sent in one interval, and to a new watcher. The others can still be fetched. */
const MAX_SPANS = 100
const MAX_FAILED_SPANS = 50

/** Measures the node. */
export interface ReportSource {
  /** Rates cover the time since the previous call. The first call starts the timing of handlers. */
  collect(phase: Reporter['phase']): { health: HealthReport; metrics: MetricReport }
  /** Stops the timing and forgets the previous call. */
  reset(): void
}

/** The receiver of reports: a link, or this node's own observer. */
export interface Watcher {
  send(reports: readonly Report[]): void
}

/**
 * Produces this node's reports once per interval and sends them to all watchers.
 *
 * Invariant: without watchers there is no timer, no trace is started and no handler is timed.
 */
export class Reporter {
  phase: 'starting' | 'ready' | 'draining' = 'starting'
  readonly #clock: Clock
  readonly #tracer: NodeTracer
  readonly #source: ReportSource
  /** The end of each watcher's lease, in monotonic ms. */
  readonly #watchers = new Map<Watcher, number>()
  readonly #logs = new RecentLogs()
  readonly #spans = new Set<BufferedSpan>()
  /** The health and metric reports of the current interval. */
  #current: Report[] = []
  #timer: Timer | undefined

  constructor({ clock, tracer, source }: { clock: Clock; tracer: NodeTracer; source: ReportSource }) {
    this.#clock = clock
    this.#tracer = tracer
    this.#source = source
  }

  /** Starts or renews a lease. A new watcher gets the current state at once, with the latest errors and spans. */
  watch(watcher: Watcher): void {
    const isNew = !this.#watchers.has(watcher)
    if (isNew) this.#send(this.#takeLogs())
    if (this.#timer === undefined) {
      this.#tracer.onSpan = (span) => {
        if (this.#spans.size < MAX_SPANS + (span.hasFailed ? MAX_FAILED_SPANS : 0)) this.#spans.add(span)
      }
      this.#measure()
    }
    this.#watchers.set(watcher, this.#clock.monotonic() + LEASE_MS)
    if (!isNew) return
    watcher.send([
      ...this.#current,
      ...this.#logs.all().map((data) => ({ type: ReportType.log, data })),
      ...this.#tracer.latest(MAX_SPANS).map((data) => ({ type: ReportType.span, data }))
    ])
  }

  unwatch(watcher: Watcher): void {
    if (this.#watchers.delete(watcher) && this.#watchers.size === 0) this.stop()
  }

  log(entry: LogReport): void {
    this.#logs.add(entry)
  }

  control(data: ControlReport): void {
    this.#send([{ type: data.type, data }])
  }

  stop(): void {
    this.#watchers.clear()
    this.#timer?.cancel()
    this.#timer = this.#tracer.onSpan = undefined
    this.#tracer.stopSampling()
    this.#spans.clear()
    this.#current = []
    this.#source.reset()
  }

  #measure(): void {
    const { health, metrics } = this.#source.collect(this.phase)
    this.#current = [
      { type: ReportType.health, data: health },
      { type: ReportType.metrics, data: metrics }
    ]
    this.#tracer.refillQuotas()
    this.#timer = this.#clock.after(health.interval, () => this.#tick())
  }

  #tick(): void {
    const now = this.#clock.monotonic()
    for (const [watcher, expires] of this.#watchers) if (now >= expires) this.unwatch(watcher)
    if (this.#watchers.size === 0) return
    this.#measure()
    const spans = Array.from(this.#spans, (span) => ({ type: ReportType.span, data: span.report() }))
    this.#spans.clear()
    this.#send([...this.#current, ...this.#takeLogs(), ...spans])
  }

  #takeLogs(): Report[] {
    return this.#logs.takeUnsent().map((data) => ({ type: ReportType.log, data }))
  }

  #send(reports: readonly Report[]): void {
    if (reports.length > 0) for (const watcher of [...this.#watchers.keys()]) watcher.send(reports)
  }
}
