import assert from 'node:assert/strict'
import { z } from 'zod'
import { defineAgent } from '../../src/index.ts'
import { jobsMesh, REPLICATED } from './kit.ts'

const version = (input) => defineAgent({ name: 'worker', messages: { work: { input } } })

describe('replicated jobs during a deployment', () => {
  it('wait for a withdrawn type until a rollback brings it back [slow]', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, events } = kit
    await mesh.nodes[4]!.agent('worker', { receive: { other: () => {} } })
    const { id } = await front.send('worker', 1, REPLICATED)
    await mesh.advance(900_000)
    assert.equal((await jobs.get('worker', id))?.state, 'waiting')
    assert.ok(events.some((event) => event.kind === 'jobs-waiting' && event.reason === 'no-handler'))
    await mesh.nodes[5]!.agent('worker', { receive: { work: () => 'done' } })
    assert.equal(await jobs.result('worker', id), 'done')
  })

  it('go to the worker whose schema accepts them, also with a key', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs } = kit
    await mesh.nodes[4]!.agent(version(z.string()), { receive: { work: () => 'old' } })
    await mesh.nodes[5]!.agent(version(z.number()), { receive: { work: () => 'new' } })
    for (const key of [undefined, undefined, ...'abcdef']) {
      const { id } = await front.send('worker', 1, { ...REPLICATED, key })
      assert.equal(await jobs.result('worker', id), 'new')
    }
    const { id } = await front.send('worker', true, REPLICATED)
    await assert.rejects(jobs.result('worker', id), { code: 'ERR_VALIDATION' })
  })

  it('are charged no crash for workers that are killed while they drain [slow]', async () => {
    await using kit = await jobsMesh({ workers: 5 })
    const { mesh, front, jobs, until } = kit
    let runs = 0
    const { id } = await front.send('worker', 1, REPLICATED)
    for (const index of [4, 5, 6, 7]) {
      const agent = await mesh.nodes[index]!.agent('worker', { receive: () => new Promise(() => runs++) })
      await until(() => runs === index - 3)
      agent.close().catch(() => {})
      await mesh.advance(1_000)
      mesh.crash(index)
    }
    await mesh.nodes[8]!.agent('worker', { receive: () => 'done' })
    assert.equal(await jobs.result('worker', id), 'done')
  })

  it('free their key ten minutes after a data folder has gone, and can be retried elsewhere [slow]', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, until } = kit
    const options = { ...REPLICATED, delivery: 'exactly-once', key: 'ada' } as const
    let runs = 0
    await mesh.nodes[4]!.agent('worker', { receive: () => new Promise(() => runs++) })
    const [first, second] = [await front.send('worker', 1, options), await front.send('worker', 2, options)]
    await until(() => runs === 1)
    mesh.crash(4)
    await mesh.nodes[5]!.agent('worker', { receive: ({ data }) => data })
    const since = mesh.now
    await assert.rejects(jobs.result('worker', first.id), { code: 'ERR_WORKER_LOST' })
    assert.equal(Math.round((mesh.now - since) / 60_000), 10)
    assert.equal(await jobs.result('worker', second.id), 2)
    await jobs.retry('worker', first.id)
    assert.equal(await jobs.result('worker', first.id), 1)
  })
})
