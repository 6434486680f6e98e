/** Opens the span exporter: a user-supplied one, or OTLP over HTTP for a URL. */

import type { SpanExporter } from '@opentelemetry/sdk-trace'

export interface OpenExporter {
  readonly exporter: SpanExporter
  /** Does nothing for a user-supplied exporter, which its owner shuts down. */
  readonly close: () => Promise<void>
}

/** A `URL` is used unchanged. Further settings come from variables such as `OTEL_EXPORTER_OTLP_HEADERS`. */
export async function openExporter(given: string | URL | SpanExporter): Promise<OpenExporter> {
  if (typeof given !== 'string' && !(given instanceof URL)) return { exporter: given, close: async () => {} }
  const { OTLPTraceExporter } = await import('@opentelemetry/exporter-trace-otlp-http')
  const exporter = new OTLPTraceExporter({ url: given instanceof URL ? given.href : tracesAt(given) })
  return { exporter, close: () => exporter.shutdown() }
}

/** A URL without a path is a base URL, as in `OTEL_EXPORTER_OTLP_ENDPOINT`. */
function tracesAt(address: string): string {
  const url = new URL(address)
  if (url.pathname === '/') url.pathname = '/v1/traces'
  return url.href
}
