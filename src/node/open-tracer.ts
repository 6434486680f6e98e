import { setAmbientContext } from '../messaging/trace-context.ts'
import { loadFeature } from '../system/optional-features.ts'
import type { TracingEnvironment } from '../telemetry/environment.ts'
import type { ExportingTracer } from '../telemetry/types.ts'
import type { NodeConfig } from './config/config.ts'
import type { Platform } from './platform.ts'

/** Creates the tracer if tracing is configured. Otherwise the OpenTelemetry packages are not loaded. */
export async function openTracer(
  { name, observability: { tracing } }: NodeConfig,
  { clock, rng, network }: Pick<Platform, 'clock' | 'rng' | 'network'>,
  environment: TracingEnvironment = {}
): Promise<ExportingTracer | undefined> {
  if (tracing === undefined || environment.disabled) return undefined
  const { OpenTelemetryTracer } = await loadFeature('OpenTelemetry', import('../telemetry/tracer.ts'))
  const { openExporter } = await loadFeature('OpenTelemetry', import('../telemetry/exporter.ts'))
  const { peer } = network.host
  const tracer = new OpenTelemetryTracer({
    ...(await openExporter(environment.endpoint ?? tracing.exporter, environment.protocol)),
    sample: environment.sample ?? tracing.sample,
    clock,
    rng,
    name: name ?? peer.slice(-8),
    peer
  })
  if (tracer.ambient !== undefined) setAmbientContext(tracer.ambient)
  return tracer
}
