/** Metrics of the positions of replicated subscriptions and queue groups. */

import type { PositionRecord } from '../../../protocols/replicated-topics/messages.ts'
import { gauge, type Metric } from '../../telemetry/metric.ts'

/** The control plane's limit bounds the series. A lower cap would let abandoned positions hide one that is stuck. */
export function positionMetrics(positions: readonly PositionRecord[]): Metric[] {
  const labels = positions.map(({ agent = '', queue = '', name = '', pattern }) => ({ agent, queue, name, pattern }))
  return [
    gauge(
      'phoenix_position_lag_messages',
      'Replicated publications that a position has yet to finish; only their leader reports them',
      positions.map(({ lag }, i) => ({ labels: labels[i]!, value: lag }))
    ),
    gauge(
      'phoenix_position_oldest_unread_seconds',
      'Age of the oldest of these publications, or 0',
      positions.map(({ oldestUnreadAge }, i) => ({ labels: labels[i]!, value: oldestUnreadAge / 1_000 }))
    )
  ]
}
