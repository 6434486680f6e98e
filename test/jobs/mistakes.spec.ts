import assert from 'node:assert/strict'
import { levelOf, messageOf } from '../../src/node/log-entries.ts'
import { jobsMesh, REPLICATED } from './kit.ts'

describe("a submitter's mistakes", () => {
  it('show in the record of a job that has no worker or no handler', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { mesh, front, jobs } = kit
    const statusOf = async (id: string) => {
      await mesh.advance(2_000)
      const job = await jobs.get('worker', id)
      return [job?.state, job?.missing]
    }
    for (const id of ['first', 'second']) await front.send('worker', 1, { ...REPLICATED, id })
    assert.deepEqual(await statusOf('second'), ['waiting', 'worker'])
    await assert.rejects(jobs.result('worker', 'second', { timeout: 100 }), /phoenix jobs show/)

    const worker = await kit.workers[0]!.agent('worker', { receive: { other: () => {} } })
    assert.deepEqual(await statusOf('second'), ['waiting', 'handler'])

    worker.receive('work', () => mesh.sleep(5_000))
    assert.deepEqual(await statusOf('second'), ['waiting', undefined])
  })

  it("cause one warning when steps run without durable: 'replicated'", async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { mesh, front, jobs } = kit
    const warnings = () => kit.events.filter(({ kind }) => kind === 'step-not-stored')
    let calls = 0
    const work = (_, ctx) => ctx.step('draft', () => ++calls)
    const worker = await kit.workers[0]!.agent('worker', { receive: { work }, handle: { ask: work } })
    await worker.subscribe('news', work).ready
    await mesh.advance(1_000)
    await front.send('worker', 1, REPLICATED)
    await front.request('worker', 1, { type: 'ask' })
    await front.publish('news', 1)
    await kit.until(() => calls === 3)
    assert.deepEqual(warnings(), [])

    for (const id of ['first', 'second']) await front.send('worker', 1, { type: 'work', id })
    await assert.rejects(jobs.result('worker', 'first'), { code: 'ERR_NO_JOB', message: /durable: 'replicated'/ })
    assert.deepEqual(warnings().map(levelOf), ['warn'])
    assert.match(messageOf(warnings()[0]!), /"worker".*"draft".*"work" message \(first\).*durable: 'replicated'/)
  })
})
