import * as v from 'valibot'
import { nonEmpty } from '../../base/config-schema.ts'
import { hostAndPort, isLoopback, token } from '../../gateways/listener-config.ts'
import { type TracingOptions, tracing } from './tracing.ts'

/** The `observability` option: metrics and tracing. */
export interface ObservabilityOptions {
  /**
   * Serves `node.metrics()` to Prometheus at `/metrics` on this `host:port`. Port 0 picks a free port, shown in
   * `node.endpoints`. Addresses other than loopback need a token, which `/healthz` and `/readyz` do not ask for.
   * Default: off.
   */
  listen?: string | undefined
  /** The bearer token that scrapers must send, at least 16 characters. Default: no authentication. */
  token?: string | undefined
  /** A file that contains the token, read at start-up. */
  tokenFile?: string | undefined
  /** Exports OpenTelemetry traces of messages. Default: off. */
  tracing?: TracingOptions | undefined
}

export const observability = v.pipe(
  v.strictObject(
    {
      listen: v.optional(hostAndPort('127.0.0.1:9464')),
      token: v.optional(token),
      tokenFile: v.optional(nonEmpty('must be the name of a file')),
      tracing: v.optional(tracing)
    },
    'must be an object'
  ),
  v.forward(
    v.check(
      ({ token, tokenFile }) => token === undefined || tokenFile === undefined,
      'must not be given together with token'
    ),
    ['tokenFile']
  ),
  v.forward(
    v.check(
      ({ listen, token, tokenFile }) =>
        listen === undefined || isLoopback(listen.host) || token !== undefined || tokenFile !== undefined,
      'would expose metrics to the network without authentication: set observability.token, or listen on 127.0.0.1'
    ),
    ['listen']
  )
)

/** Validated `ObservabilityOptions`. */
export type ObservabilityConfig = v.InferOutput<typeof observability>
