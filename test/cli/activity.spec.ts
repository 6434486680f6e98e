import assert from 'node:assert/strict'
import { activityBetween } from '../../src/cli/activity.ts'
import type { Metric } from '../../src/index.ts'

/** Metrics of one agent with the given message count and handling time. */
function metrics(handled: number, seconds: number): Metric[] {
  const each = (name: string, ...values: [labels: Record<string, string>, value: number][]): Metric => ({
    name,
    type: 'counter',
    help: '',
    values: values.map(([labels, value]) => ({ labels, value }))
  })
  const [message, request] = ['message', 'request'].map((kind) => ({ agent: 'message', kind }))
  return [
    each('phoenix_agent_pending', [{ agent: 'idle' }, 0], [{ agent: 'message' }, 3]),
    each('phoenix_agent_handled_total', [message!, handled], [request!, 7]),
    each('phoenix_agent_timed_total', [message!, handled], [request!, 7]),
    each('phoenix_agent_handling_seconds_total', [message!, seconds], [request!, 1]),
    each('phoenix_connected_peers', [{ transport: 'tcp' }, 2], [{ transport: 'quic' }, 1]),
    each('phoenix_sent_total', [{ kind: 'message' }, handled])
  ]
}

describe('activity between two metric snapshots', () => {
  it('reports rates per second, busiest agent first', () => {
    const { node, agents } = activityBetween(metrics(10, 1), metrics(30, 1.1), 2)
    assert.deepEqual([node.peers, node.sent, node.asked], [3, 10, 0])
    assert.deepEqual(
      agents.map(({ agent, messages, requests, pending }) => [agent, messages, requests, pending]),
      [
        ['message', 10, 0, 3],
        ['idle', 0, 0, 0]
      ]
    )
    assert.deepEqual(
      agents.map(({ latency }) => latency?.toFixed(3)),
      ['5.000', undefined]
    )
  })

  it('is zero, not negative, for a re-registered agent', () => {
    const { node, agents } = activityBetween(metrics(30, 2), metrics(10, 1), 1)
    assert.deepEqual([node.sent, agents[0]!.messages, agents[0]!.latency], [0, 0, undefined])
  })
})
