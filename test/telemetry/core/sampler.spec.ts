import assert from 'node:assert/strict'
import { ROOT_CONTEXT } from '@opentelemetry/api'
import { SamplingDecision, TraceIdRatioBasedSampler } from '@opentelemetry/sdk-trace'
import { Sampler } from '../../../src/telemetry/core/sampler.ts'
import { seededRng } from '../../../src/testing/random.ts'

const BEGUN = 20_000

describe('the sampler', () => {
  for (const ratio of [0, 0.01, 0.5, 1]) {
    it(`samples ${ratio} of traces, with ids that OpenTelemetry also samples`, () => {
      const sampler = new Sampler(ratio, seededRng('sampler').random)
      const other = new TraceIdRatioBasedSampler(ratio)
      const ids = new Set<string>()
      for (let i = 0; i < BEGUN; i++) {
        if (!sampler.samples()) continue
        const id = sampler.traceId()
        ids.add(id)
        assert.equal(other.shouldSample(ROOT_CONTEXT, id).decision, SamplingDecision.RECORD_AND_SAMPLED, id)
      }
      assert(Math.abs(ids.size / BEGUN - ratio) < 0.015, `${ids.size} of ${BEGUN}`)
    })
  }
})
