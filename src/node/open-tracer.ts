import { setAmbientContext } from '../messaging/trace-context.ts'
import type { Tracer } from '../telemetry/types.ts'
import type { NodeConfig } from './config/config.ts'
import type { Platform } from './platform.ts'

/** Creates the tracer if tracing is configured. Otherwise the OpenTelemetry packages are not loaded. */
export async function openTracer(
  { name, observability: { tracing } }: NodeConfig,
  { clock, rng, network }: Pick<Platform, 'clock' | 'rng' | 'network'>
): Promise<Tracer | undefined> {
  if (tracing === undefined) return undefined
  const { OpenTelemetryTracer } = await import('../telemetry/tracer.ts')
  const { openExporter } = await import('../telemetry/exporter.ts')
  const { peer } = network.host
  const tracer = new OpenTelemetryTracer({
    ...(await openExporter(tracing.exporter)),
    sample: tracing.sample,
    clock,
    rng,
    name: name ?? peer.slice(-8),
    peer
  })
  if (tracer.surroundings !== undefined) setAmbientContext(tracer.surroundings)
  return tracer
}
