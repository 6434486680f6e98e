/** Metrics of `security.certificate`. */

import { gauge, type Metric } from '../../telemetry/metric.ts'
import type { Services } from '../services.ts'

/** Without a certificate, the metrics have no samples. */
export function certificateMetrics({ roles, host }: Services): Metric[] {
  const expiries = (roles?.periods ?? []).filter(([, { until }]) => Number.isFinite(until))
  return [
    gauge(
      'phoenix_certificate_expiry_timestamp_seconds',
      "When the node's certificate chain or its first revocation list expires, as Unix time",
      expiries.map(([key, { until }]) => ({ labels: { key }, value: until / 1_000 }))
    ),
    gauge(
      'phoenix_uncertified_peers',
      'Connected peers without a valid certificate, which only the transitional mode admits',
      roles?.checksPeers ? host.connected().filter((peer) => !roles.isCertified(peer)).length : []
    )
  ]
}
