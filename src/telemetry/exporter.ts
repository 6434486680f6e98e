import type { SpanExporter } from '@opentelemetry/sdk-trace'

export interface OpenExporter {
  readonly exporter: SpanExporter
  /** Whoever hands in an exporter shuts it down. */
  readonly close: () => Promise<void>
}

/** What else it takes to reach a collector stands in OpenTelemetry's own variables, such as `OTEL_EXPORTER_OTLP_HEADERS`. */
export async function openExporter(given: string | SpanExporter): Promise<OpenExporter> {
  if (typeof given !== 'string') return { exporter: given, close: async () => {} }
  const { OTLPTraceExporter } = await import('@opentelemetry/exporter-trace-otlp-http')
  const exporter = new OTLPTraceExporter({ url: tracesAt(given) })
  return { exporter, close: () => exporter.shutdown() }
}

/** A collector's address without a path is that of all that it takes, as in `OTEL_EXPORTER_OTLP_ENDPOINT`. */
function tracesAt(address: string): string {
  const url = new URL(address)
  if (url.pathname === '/') url.pathname = '/v1/traces'
  return url.href
}
