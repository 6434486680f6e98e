import assert from 'node:assert/strict'
import type { Inbox } from '../../../src/agent/handlers/inbox.ts'
import { agentMetrics } from '../../../src/node/metrics/agents.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { AgentMetrics } from '../../../src/telemetry/agent-metrics.ts'
import { openRegistry } from '../../agent/host/fixtures.ts'

describe('metrics of agents', () => {
  it('label the first 1,000 names and count all agents', () => {
    const registry = openRegistry(5_000)
    const work = new AgentMetrics(systemClock, false)
    for (let i = 0; i < 1_500; i++) {
      const inbox = { pending: 2, work: work.ofAgent() } as Inbox
      for (const instance of ['a', 'b']) registry.add({ name: `agent-${i}`, instance, inbox })
    }
    const [agents, pending, handled] = agentMetrics(registry)
    assert.equal(agents!.values[0]!.value, 3_000)
    assert.deepEqual([pending!.values.length, handled!.values.length], [1_000, 2_000])
    assert.deepEqual(pending!.values.at(-1), { labels: { agent: 'agent-999' }, value: 4 })
  })
})
