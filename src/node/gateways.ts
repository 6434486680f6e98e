import type { RandomSource } from '../base/ports.ts'
import type { Gateway } from '../gateways/gateway.ts'
import type { NodeConfig } from './config/config.ts'

/** Loads and creates the gateways that the configuration enables. */
export async function gatewaysOf(
  { transports: { http2, erlang }, observability, limits }: NodeConfig,
  rng: RandomSource
): Promise<Gateway[]> {
  const { messageBytes, handshakeTimeout } = limits
  const gateways: Gateway[] = []
  if (http2 !== undefined) {
    const { Http2Gateway } = await import('../gateways/http2/gateway.ts')
    gateways.push(new Http2Gateway({ config: http2, messageBytes, handshakeTimeout, rng }))
  }
  if (erlang !== undefined) {
    const { ErlangGateway } = await import('../gateways/erlang/gateway.ts')
    gateways.push(new ErlangGateway({ config: erlang, messageBytes, rng }))
  }
  const { listen, ...secret } = observability
  if (listen !== undefined) {
    const { MetricsGateway } = await import('../gateways/prometheus/gateway.ts')
    gateways.push(new MetricsGateway({ ...listen, ...secret }))
  }
  return gateways
}
