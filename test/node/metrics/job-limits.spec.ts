import assert from 'node:assert/strict'
import { expose, typeFor } from '../../../src/gateways/prometheus/exposition.ts'
import type { JobCounts, JobLimit } from '../../../src/jobs/types.ts'
import { jobLimitMetrics, replicatedJobMetrics } from '../../../src/node/metrics/jobs.ts'
import type { Metric } from '../../../src/telemetry/metric.ts'
import { jobsMesh, REPLICATED } from '../../jobs/kit.ts'

const IDLE = { running: 0, waiting: 0, used: 0 }

const seriesOf = (metrics: Metric[]): string[] =>
  metrics.flatMap(({ name, values }) =>
    values.map(({ labels, value }) => [name, ...Object.values(labels).filter(Boolean), value].join(' '))
  )

describe('the metrics of limits and tenants', () => {
  it('come from the leader only', async () => {
    await using kit = await jobsMesh()
    const { mesh, front } = kit
    await mesh.nodes[0]!.jobs.limit({ agent: 'worker', tenant: '*' }, { concurrency: 2 })
    await front.send('worker', 0, { ...REPLICATED, tenant: 'acme' })
    const leader = await kit.leader()
    for (const [i, node] of mesh.nodes.entries()) {
      const expected = [
        'phoenix_tenant_jobs worker acme waiting 1',
        'phoenix_tenant_jobs worker acme running 0',
        'phoenix_job_limit worker * concurrency 2',
        'phoenix_job_limit_use worker * concurrency 0',
        'phoenix_job_limit_waiting worker * 1',
        'phoenix_job_limit_tenant_use worker * acme concurrency 0',
        'phoenix_job_limit_tenant_waiting worker * acme 1'
      ]
      const series = seriesOf(node.metrics()).filter((line) => /^phoenix_(tenant|job_limit)/.test(line))
      assert.deepEqual(series, i === leader ? expected : [])
    }
  })

  it('show the rate and the hold of a resource', () => {
    const limit = {
      resource: 'usd',
      rate: 5,
      per: 60_000,
      running: 0,
      waiting: 3,
      used: 0.5,
      heldUntil: 1,
      tenants: [{ ...IDLE, tenant: 'acme', waiting: 3 }]
    }
    assert.deepEqual(seriesOf(jobLimitMetrics([limit])), [
      'phoenix_job_limit usd rate 5',
      'phoenix_job_limit_period_seconds usd 60',
      'phoenix_job_limit_use usd rate 0.5',
      'phoenix_job_limit_waiting usd 3',
      'phoenix_job_limit_held usd 1',
      'phoenix_job_limit_tenant_waiting usd acme 3'
    ])
  })

  it('keep only the busiest limits and tenants', () => {
    const rows = Array.from({ length: 2_000 }, (_, waiting) => ({
      ...IDLE,
      agent: `a${waiting}`,
      waiting,
      tenants: [{ ...IDLE, tenant: 't', waiting }]
    }))
    const counts = rows.map((row): JobCounts => ({ ...row, scheduled: 0, succeeded: 0, failed: 0, cancelled: 0 }))
    const metrics = [...jobLimitMetrics(rows), ...replicatedJobMetrics(counts)]
    const extent = (name: string) => {
      const { values } = metrics.find((metric) => metric.name === `phoenix_${name}`)!
      return [values.length, values[0]!.value]
    }
    assert.deepEqual(extent('job_limit_waiting'), [500, 1_999])
    assert.deepEqual(extent('job_limit_tenant_waiting'), [200, 1_999])
    assert.deepEqual(extent('tenant_jobs'), [400, 1_999])
  })

  it("keep a tenant's name within its label", async () => {
    const limit: JobLimit = { ...IDLE, tenant: 'a\\"} 1\nup{b="', weight: 2, tenants: [] }
    const text = await expose(jobLimitMetrics([limit]), { read: async () => [] } as never, typeFor(''))
    assert.ok(text.includes(String.raw`tenant="a\\\"} 1\nup{b=\"",resource="",setting="weight"} 2`), text)
  })
})
