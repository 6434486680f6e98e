import assert from 'node:assert/strict'
import { jobsMesh, REPLICATED } from '../kit.ts'

const READ = { type: 'read' }

describe('a waiting parent', () => {
  it('does not deadlock its pool with a limiter around its child and a step', async () => {
    await using kit = await jobsMesh({ voters: 1, workers: 2 })
    const queue: (() => void)[] = []
    let permits = 2
    const limit = async (work) => {
      if (permits-- <= 0) await new Promise<void>((next) => queue.push(next))
      return work().finally(() => permits++ < 0 && queue.shift()!())
    }
    const work = (_, ctx) => limit(() => ctx.child('read', 'reader', null, READ).then(() => ctx.step('save', () => 1)))
    await kit.workers[0]!.agent('crawler', { receive: { work } })
    await kit.workers[1]!.agent('reader', { receive: { read: [() => kit.mesh.sleep(1_000), { concurrency: 8 }] } })
    for (let i = 0; i < 6; i++) await kit.front.send('crawler', i, REPLICATED)
    await kit.succeeded(6, 'crawler', 30_000)
  })

  for (const [stepMs, most] of [
    [500, 2],
    [10_000, 4]
  ] as const) {
    it(`runs ${most} at a time with a concurrency of 2 if its step takes ${stepMs} ms`, async () => {
      await using kit = await jobsMesh({ voters: 1, workers: 2 })
      const running = { now: 0, most: 0 }
      const write = async () => {
        running.most = Math.max(running.most, ++running.now)
        await kit.mesh.sleep(stepMs)
        running.now--
      }
      const work = (_, ctx) => ctx.child('read', 'reader', null, READ).then(() => ctx.step('write', write))
      await kit.workers[0]!.agent('writer', { receive: { work: [work, { concurrency: 2 }] } })
      await kit.workers[1]!.agent('reader', {
        receive: { read: [() => kit.mesh.sleep(2_000), { concurrency: 20 }] }
      })
      const receipts = await Promise.all(Array.from({ length: 20 }, () => kit.front.send('writer', null, REPLICATED)))
      await Promise.all(receipts.map(({ settled }) => settled))
      assert.equal(running.most, most)
    })
  }

  it('does not count as running during a pause', async () => {
    await using kit = await jobsMesh()
    const work = (_, ctx) => ctx.child('read', 'night', null, { ...READ, delay: 2_000 })
    await kit.mesh.nodes[4]!.agent('night', { receive: { work, read: () => 'done' } })
    await kit.front.send('night', null, { ...REPLICATED, id: 'job' })
    await kit.mesh.advance(500)
    await kit.jobs.pause('night')
    await kit.mesh.advance(5_000)
    const [{ running, waiting, paused }] = await kit.jobs.counts()
    const job = (await kit.jobs.get('night', 'job'))!
    assert.deepEqual([running, waiting, paused, job.state, job.paused], [0, 2, 2, 'waiting', true])
    await kit.jobs.resume('night')
    assert.equal(await kit.jobs.result('night', 'job'), 'done')
  })

  it('outlasts the default ttl while its child sleeps and no worker runs', async () => {
    await using kit = await jobsMesh({ voters: 1, limits: { durableTtl: 100_000 } })
    const receive = {
      work: (_, ctx) => ctx.child('read', 'night', null, READ),
      read: (_, ctx) => ctx.sleep('nap', 150_000).then(() => 'done')
    }
    const worker = await kit.workers[0]!.agent('night', { receive })
    await kit.front.send('night', null, { ...REPLICATED, id: 'job' })
    await kit.mesh.advance(90_000)
    await worker.close()
    await kit.mesh.advance(80_000)
    await kit.workers[0]!.agent('night', { receive })
    assert.equal(await kit.jobs.result('night', 'job'), 'done')
  })
})
