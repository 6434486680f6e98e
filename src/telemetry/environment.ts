/** Reads OpenTelemetry's standard environment variables. An empty variable counts as unset. */

import { MeshError } from '../../protocols/errors.ts'

export interface TracingEnvironment {
  readonly disabled?: boolean
  readonly sample?: number | undefined
  /** The complete URL that spans are posted to. */
  readonly endpoint?: URL | undefined
}

/**
 * Returns the settings that `explicit` leaves open. Only `OTEL_SDK_DISABLED` overrides explicit options. Throws
 * `ERR_CONFIG` for an invalid endpoint. An unknown sampler is a warning, because it may be meant for another SDK.
 */
export function tracingEnvironment(
  explicit: { readonly sample?: unknown; readonly exporter?: unknown },
  env: NodeJS.ProcessEnv,
  warn: (message: string) => void
): TracingEnvironment {
  const keyword = (name: string): string | undefined => env[name]?.trim().toLowerCase() || undefined
  const sampler = explicit.sample === undefined ? keyword('OTEL_TRACES_SAMPLER') : undefined
  if (keyword('OTEL_SDK_DISABLED') === 'true' || sampler === 'always_off') return { disabled: true }
  const sample = sampler === undefined ? undefined : ratioOf(sampler, keyword('OTEL_TRACES_SAMPLER_ARG'), warn)
  if (explicit.exporter !== undefined) return { sample }
  if (keyword('OTEL_TRACES_EXPORTER') === 'none') return { disabled: true }
  if ((keyword('OTEL_EXPORTER_OTLP_TRACES_PROTOCOL') ?? keyword('OTEL_EXPORTER_OTLP_PROTOCOL')) === 'grpc') {
    warn("OTLP over gRPC is not supported. Set OTEL_EXPORTER_OTLP_TRACES_ENDPOINT to the collector's HTTP receiver.")
  }
  return { sample, endpoint: endpointOf(env) }
}

function ratioOf(sampler: string, argument: string | undefined, warn: (message: string) => void): number | undefined {
  const kind = sampler.replace(/^parentbased_/, '')
  if (kind === 'always_on') return 1
  if (kind === 'always_off') return 0
  if (kind !== 'traceidratio') {
    warn(`OTEL_TRACES_SAMPLER=${JSON.stringify(sampler)} is not supported and is ignored.`)
    return undefined
  }
  const ratio = Number(argument ?? 1)
  if (ratio >= 0 && ratio <= 1) return ratio
  warn(`OTEL_TRACES_SAMPLER_ARG=${JSON.stringify(argument)} is not a number from 0 to 1. The sampler is ignored.`)
  return undefined
}

function endpointOf(env: NodeJS.ProcessEnv): URL | undefined {
  const complete = urlIn(env, 'OTEL_EXPORTER_OTLP_TRACES_ENDPOINT')
  if (complete !== undefined) return complete
  const base = urlIn(env, 'OTEL_EXPORTER_OTLP_ENDPOINT')
  if (base !== undefined) base.pathname = `${base.pathname.replace(/\/$/, '')}/v1/traces`
  return base
}

function urlIn(env: NodeJS.ProcessEnv, key: string): URL | undefined {
  const text = env[key]?.trim()
  if (!text) return undefined
  const url = URL.parse(text)
  if (url !== null && /^https?:$/.test(url.protocol)) return url
  // The value is left out, because it may contain credentials.
  throw new MeshError('ERR_CONFIG', `${key} must be an HTTP URL, such as http://localhost:4318`, { details: { key } })
}
