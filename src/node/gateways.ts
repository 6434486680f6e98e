import type { RandomSource } from '../base/ports.ts'
import type { Gateway } from '../gateways/gateway.ts'
import { acceptsTokens } from '../gateways/http2/config.ts'
import type { HttpMount } from '../gateways/http2/mount.ts'
import { loadFeature } from '../system/optional-features.ts'
import type { NodeConfig } from './config/config.ts'

/** Loads and creates the gateways that the configuration enables. */
export async function gatewaysOf(
  { transports: { http2, erlang }, mcp, a2a, observability, limits }: NodeConfig,
  rng: RandomSource
): Promise<Gateway[]> {
  const { messageBytes, handshakeTimeout } = limits
  const gateways: Gateway[] = []
  if (mcp?.servers !== undefined) {
    const { McpHostGateway } = await loadFeature('MCP', import('../gateways/mcp/gateway.ts'))
    gateways.push(new McpHostGateway({ servers: mcp.servers, maxBytes: messageBytes, rng }))
  }
  if (http2 !== undefined) {
    const { Http2Gateway } = await import('../gateways/http2/gateway.ts')
    const mounts: HttpMount[] = []
    if (mcp?.expose?.length) {
      const { McpMount } = await loadFeature('MCP', import('../gateways/mcp/serve/mount.ts'))
      mounts.push(new McpMount(mcp.expose, messageBytes, mcp.tasks))
    }
    if (a2a !== undefined && a2a.expose.length > 0) {
      const { A2aMount } = await loadFeature('A2A', import('../gateways/a2a/mount.ts'))
      mounts.push(
        new A2aMount(
          a2a,
          { bearer: !http2.mutual && acceptsTokens(http2), mutual: http2.mutual, issuer: http2.oauth?.issuer },
          messageBytes
        )
      )
    }
    gateways.push(new Http2Gateway({ config: http2, messageBytes, handshakeTimeout, rng, mounts }))
  }
  for (const [name, remote] of Object.entries(a2a?.agents ?? {})) {
    const { RemoteA2aAgent } = await loadFeature('A2A', import('../gateways/a2a/remote/remote-agent.ts'))
    const endpoint = typeof remote === 'string' ? { url: remote } : remote
    // A response repeats the request, and encodes bytes in base64.
    gateways.push(new RemoteA2aAgent(name, { ...endpoint, maxBytes: 4 * messageBytes, limit: limits }))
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
