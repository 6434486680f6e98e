import assert from 'node:assert/strict'
import { Charges, type Outcome } from '../../../src/delivery/core/failure-policy.ts'
import { numbers } from '../../kit/numbers.ts'
import { withMesh } from '../fixtures.ts'

const STAGE = { name: 'job', agent: 'worker' }

describe('faults that the job-engine simulation has found', () => {
  it('a stage that has not answered yet waits for the late handler of a replacement worker', () =>
    withMesh({ nodes: 3 }, async (mesh) => {
      await mesh.nodes[1]!.agent('worker', { handle: { job: () => mesh.sleep(60_000) } })
      const pipeline = await mesh.nodes[0]!.pipeline('line', { stages: [STAGE] })
      const outcome = pipeline.send(1).catch(({ code }) => code)
      await mesh.advance(500)
      const replacement = await mesh.nodes[2]!.agent('worker', { handle: { ping: () => {} } })
      await mesh.nodes[1]!.stop({ timeout: 200 })
      await mesh.advance(5_000)
      replacement.handle('job', () => 'done')
      assert.equal(await outcome, 'done')
    }))

  it("an item that is sent during the sender's outage is not taken for poison", () =>
    withMesh({ nodes: 7 }, async (mesh) => {
      const workers = numbers(6).map((i) => i + 1)
      for (const i of workers) await mesh.nodes[i]!.agent('worker', { handle: { job: () => 'done' } })
      const stage = { ...STAGE, concurrency: 24, retryDelay: 1, maxCrashes: 2 }
      const pipeline = await mesh.nodes[0]!.pipeline('line', { stages: [stage] })
      await Promise.all(numbers(24).map((n) => pipeline.send(n)))
      mesh.partition([0], workers)
      const outcomes = numbers(24).map((n) => pipeline.send(n).catch(({ code }) => code))
      await mesh.advance(20_000)
      mesh.heal()
      assert.deepEqual(new Set(await Promise.all(outcomes)), new Set(['done']))
    }))

  it('a stage that has waited for a worker also waits for its late handler', () =>
    withMesh({ nodes: 3 }, async (mesh) => {
      await mesh.nodes[1]!.agent('worker', { handle: { job: () => 'done' } })
      const pipeline = await mesh.nodes[0]!.pipeline('line', { stages: [STAGE] })
      await mesh.nodes[1]!.stop()
      const outcome = pipeline.send(1).catch(({ code }) => code)
      await mesh.advance(5_000)
      const replacement = await mesh.nodes[2]!.agent('worker', { handle: { ping: () => {} } })
      await mesh.advance(5_000)
      replacement.handle('job', () => 'done')
      assert.equal(await outcome, 'done')
    }))

  it('losses without a confirmed start are not added to confirmed crashes, and have the same limit', () => {
    const limits = { maxRetries: 3, maxCrashes: 3, durable: false, repeatable: true }
    const verdictAfter = (...outcomes: Outcome[]) => {
      const charges = new Charges()
      return outcomes.map((outcome, i) => charges.judge(outcome, `worker-${i}`, i, limits)).at(-1)
    }
    assert.equal(verdictAfter('crashed', 'crashed', 'unconfirmed'), 'wait')
    assert.equal(verdictAfter('unconfirmed', 'crashed', 'crashed', 'crashed'), 'poison')
    assert.equal(verdictAfter('unconfirmed', 'unconfirmed', 'unconfirmed'), 'poison')
  })
})
