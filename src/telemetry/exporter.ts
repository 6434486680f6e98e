/** Opens the span exporter: a user-supplied one, or one of OpenTelemetry's OTLP exporters. */

import type { SpanExporter } from '@opentelemetry/sdk-trace'
import { loadFeature } from '../system/optional-features.ts'
import type { OtlpProtocol } from './environment.ts'

export interface OpenExporter {
  readonly exporter: SpanExporter
  /** Does nothing for a user-supplied exporter, which its owner shuts down. */
  readonly close: () => Promise<void>
}

type OtlpPackage = { OTLPTraceExporter: new (options: { url?: string }) => SpanExporter }

const PACKAGES: Record<OtlpProtocol, () => Promise<OtlpPackage>> = {
  'http/json': () => import('@opentelemetry/exporter-trace-otlp-http'),
  'http/protobuf': () => import('@opentelemetry/exporter-trace-otlp-proto'),
  grpc: () => import('@opentelemetry/exporter-trace-otlp-grpc')
}

/**
 * A `URL` is used unchanged. Further settings, and the endpoint for gRPC, come from variables such as
 * `OTEL_EXPORTER_OTLP_HEADERS`.
 */
export async function openExporter(
  given: string | URL | SpanExporter,
  protocol: OtlpProtocol = 'http/json'
): Promise<OpenExporter> {
  if (typeof given !== 'string' && !(given instanceof URL)) return { exporter: given, close: async () => {} }
  const { OTLPTraceExporter } = await loadFeature('OpenTelemetry', PACKAGES[protocol]())
  const url = given instanceof URL ? given.href : tracesAt(given)
  const exporter = new OTLPTraceExporter(protocol === 'grpc' ? {} : { url })
  return { exporter, close: () => exporter.shutdown() }
}

/** A URL without a path is a base URL, as in `OTEL_EXPORTER_OTLP_ENDPOINT`. */
function tracesAt(address: string): string {
  const url = new URL(address)
  if (url.pathname === '/') url.pathname = '/v1/traces'
  return url.href
}
