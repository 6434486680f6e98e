import assert from 'node:assert/strict'
import { guessMesh } from './kit.ts'

describe('a retry whose only untried worker is stuck [slow]', () => {
  it('returns to the worker that has failed it', async () => {
    await using kit = await guessMesh({ deploys: true })
    const host = (index, work) =>
      kit.mesh.nodes[index].agent('worker', { receive: { work: [work, { concurrency: 1 }] } })
    await host(1, () => kit.io(3_600_000))
    await kit.submit('stuck')
    await kit.mesh.advance(2_000)
    await kit.jobs.cancel('worker', 'stuck')
    await host(2, (_, { attempt }) => attempt > 1 || Promise.reject(new Error('once')))
    await kit.mesh.advance(2_000)
    await kit.submit('job')
    assert.equal(await kit.result(), true)
  })
})
