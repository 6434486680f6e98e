import type { RandomSource } from '../base/ports.ts'
import { ErlangGateway } from '../gateways/erlang/gateway.ts'
import type { Gateway } from '../gateways/gateway.ts'
import { Http2Gateway } from '../gateways/http2/gateway.ts'
import { MetricsGateway } from '../gateways/prometheus/gateway.ts'
import type { NodeConfig } from './config/config.ts'

/** Creates the gateways that the configuration enables. */
export function gatewaysOf(
  { transports: { http2, erlang }, observability, limits }: NodeConfig,
  rng: RandomSource
): Gateway[] {
  const { messageBytes, handshakeTimeout } = limits
  const gateways: Gateway[] = []
  if (http2 !== undefined) gateways.push(new Http2Gateway({ config: http2, messageBytes, handshakeTimeout, rng }))
  if (erlang !== undefined) gateways.push(new ErlangGateway({ config: erlang, messageBytes, rng }))
  const { listen, ...secret } = observability
  if (listen !== undefined) gateways.push(new MetricsGateway({ ...listen, ...secret }))
  return gateways
}
