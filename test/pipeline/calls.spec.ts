import assert from 'node:assert/strict'
import type { Template } from '../../src/messaging/options/templates.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import { type PipelineCallsComponents, pipelineCalls } from '../../src/pipeline/calls.ts'

describe('pipeline calls', () => {
  it('share templates in a bounded cache', async () => {
    const templates: Template[] = []
    const parts = {
      self: 'self',
      lineage: 'lineage',
      limits: resolveConfig({}).limits,
      protect: () => undefined,
      caller: { request: async (template: Template) => void templates.push(template) }
    }
    const port = pipelineCalls(parts as unknown as PipelineCallsComponents)
    const call = (pipeline: string) => port.request('stage', 1, { type: 'parse', routing: { pipeline } })
    await call('first')
    await call('first')
    assert.equal(templates[0], templates[1])
    for (let i = 0; i < 2_000; i++) await call(`${i}`)
    await call('first')
    assert.notEqual(templates.at(-1), templates[0])
    assert.deepEqual(templates.at(-1)!.attributes, templates[0]!.attributes)
  })
})
