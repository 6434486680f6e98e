import { surroundWith } from '../../agent/current.ts'
import type { Tracer } from '../../runtime/tracing/types.ts'
import type { NodeConfig } from '../config/config.ts'
import type { World } from '../world.ts'

/** Creates the tracer if tracing is configured. Otherwise the OpenTelemetry packages are not loaded. */
export async function openTracer(
  { name, observability: { tracing } }: NodeConfig,
  { clock, dice, network }: Pick<World, 'clock' | 'dice' | 'network'>
): Promise<Tracer | undefined> {
  if (tracing === undefined) return undefined
  const { OpenTelemetryTracer } = await import('../../runtime/tracing/tracer.ts')
  const { openExporter } = await import('../../runtime/tracing/exporter.ts')
  const { peer } = network.host
  const tracer = new OpenTelemetryTracer({
    ...(await openExporter(tracing.exporter)),
    ...{ sample: tracing.sample, clock, dice, name: name ?? peer.slice(-8), peer }
  })
  if (tracer.surroundings !== undefined) surroundWith(tracer.surroundings)
  return tracer
}
