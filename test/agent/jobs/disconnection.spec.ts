import assert from 'node:assert/strict'
import { settlementOf, withMesh } from '../fixtures.ts'
import { addWorker } from './pool.ts'

const JOB = { type: 'job' }

describe('a handler whose link to the sender closes', () => {
  it('keeps its signal and runs once if the sender returns within a lease', () =>
    withMesh({ nodes: [{ limits: { resumeTimeout: 0 } }, {}], timeout: 1_000 }, async (mesh) => {
      const worker = await addWorker(mesh, 0)
      const front = await mesh.nodes[1]!.agent('front')
      const job = settlementOf(front.send('worker', { n: 0, ms: 20_000 }, JOB))
      await mesh.advance(500)
      mesh.partition([0], [1])
      await mesh.advance(2_000)
      mesh.heal()
      await mesh.advance(20_000)
      assert.deepEqual([job.value?.attempts, worker.signals.map(({ aborted }) => aborted)], [2, [false]])
    }))

  it('is aborted one lease after the sender has died, and so are the messages that start later', () =>
    withMesh({ nodes: 2 }, async (mesh) => {
      const worker = await addWorker(mesh, 0)
      const front = await mesh.nodes[1]!.agent('front')
      for (const [n, ms] of [2_000, 6_000, 1_000].entries()) settlementOf(front.send('worker', { n, ms }, JOB))
      await mesh.advance(500)
      mesh.crash(1)
      const reasons = (): unknown[] => worker.signals.map(({ reason }) => reason?.code)
      await mesh.advance(4_900)
      assert.deepEqual(reasons(), [undefined, undefined])
      await mesh.advance(2_700)
      assert.deepEqual(reasons(), [undefined, 'ERR_LINK_CLOSED', 'ERR_LINK_CLOSED'])
    }))
})
