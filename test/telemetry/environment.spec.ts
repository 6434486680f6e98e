import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createNode } from '../../src/index.ts'
import { tracingEnvironment } from '../../src/telemetry/environment.ts'
import { until } from '../kit/until.ts'

const read = (env: NodeJS.ProcessEnv, explicit = {}) => tracingEnvironment(explicit, env, assert.fail)

describe('OTEL variables', () => {
  const base = { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://a.example/otlp/' }

  it('extend a base endpoint and keep a traces endpoint unchanged', () => {
    const endpoint = (traces: string) => read({ ...base, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: traces }).endpoint?.href
    assert.equal(endpoint(''), 'http://a.example/otlp/v1/traces')
    assert.equal(endpoint('http://b.example'), 'http://b.example/')
    assert.throws(() => endpoint('b.example:4318'), { code: 'ERR_CONFIG', message: /TRACES_ENDPOINT/ })
  })

  it('choose the sampling ratio, and warn of an unusable sampler', () => {
    const sample = (name: string, ratio = '') =>
      read({ OTEL_TRACES_SAMPLER: name, OTEL_TRACES_SAMPLER_ARG: ratio }).sample
    assert.equal(sample('parentbased_traceidratio', '0.25'), 0.25)
    assert.equal(sample('traceidratio'), 1)
    assert.equal(sample('parentbased_always_off'), 0)
    assert.throws(() => sample('xray'), /is not supported/)
    assert.throws(() => sample('traceidratio', '25'), /from 0 to 1/)
  })

  it('yield to explicit options, except for OTEL_SDK_DISABLED', () => {
    const explicit = { sample: 1, exporter: 'http://c.example' }
    for (const off of [{ OTEL_TRACES_SAMPLER: 'always_off' }, { OTEL_TRACES_EXPORTER: 'none' }]) {
      assert.equal(read(off).disabled, true)
      assert.deepEqual(read({ ...base, ...off }, explicit), { sample: undefined })
    }
    assert.equal(read({ OTEL_SDK_DISABLED: 'TRUE' }, explicit).disabled, true)
  })

  it("direct a node's spans to a collector", async () => {
    const paths: unknown[] = []
    await using collector = createServer((request, response) => {
      paths.push(request.url)
      request.resume().on('end', () => response.setHeader('connection', 'close').end('{}'))
    }).listen(0, '127.0.0.1')
    await once(collector, 'listening')
    process.env.OTEL_EXPORTER_OTLP_ENDPOINT = `http://127.0.0.1:${(collector.address() as AddressInfo).port}/otlp`
    process.env.OTEL_TRACES_SAMPLER = 'always_on'
    try {
      await using node = await createNode({ listen: [], observability: { tracing: {} } })
      const agent = await node.agent('echo', { handle: { echo: () => 1 } })
      await agent.request('echo', 1, { type: 'echo' })
    } finally {
      delete process.env.OTEL_EXPORTER_OTLP_ENDPOINT
      delete process.env.OTEL_TRACES_SAMPLER
    }
    await until('an export', () => paths.length > 0)
    assert.equal(paths[0], '/otlp/v1/traces')
  })
})
