import type { SpanExporter } from '@opentelemetry/sdk-trace'
import * as v from 'valibot'

/** The `observability.tracing` option: OpenTelemetry traces of messages. */
export interface TracingOptions {
  /**
   * The fraction of traces started on this node that are sampled, from 0 to 1. Traces started elsewhere keep their
   * sampling decision. Default: from `OTEL_TRACES_SAMPLER`, or 0.01.
   */
  sample?: number | undefined
  /**
   * The URL of an OTLP/HTTP collector, or an OpenTelemetry `SpanExporter`, which the caller must shut down. Default:
   * from `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT` or `OTEL_EXPORTER_OTLP_ENDPOINT`, or `'http://localhost:4318'`.
   */
  exporter?: string | SpanExporter | undefined
}

const SHARE = 'must be a number from 0 to 1'
const EXPORTER =
  'must be the address of a collector, such as http://localhost:4318, without a password, or a SpanExporter'

export const tracing = v.strictObject(
  {
    sample: v.optional(v.pipe(v.number(SHARE), v.minValue(0, SHARE), v.maxValue(1, SHARE)), 0.01),
    exporter: v.optional(v.custom<string | SpanExporter>(isExporter, EXPORTER), 'http://localhost:4318')
  },
  'must be an object'
)

function isExporter(given: unknown): boolean {
  if (typeof given !== 'string') return typeof (given as Partial<SpanExporter> | null)?.export === 'function'
  const url = URL.parse(given)
  return url !== null && /^https?:$/.test(url.protocol) && url.username === '' && url.password === ''
}
