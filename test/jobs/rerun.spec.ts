import assert from 'node:assert/strict'
import { jobsMesh, REPLICATED } from './kit.ts'

describe('a replicated job that is sent again', () => {
  it('has its state in the receipt, and runs again only with rerun', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    const runs: string[] = []
    const send = async (id: string, options = {}) => {
      const { status, state } = { ...(await front.send('worker', 1, { ...REPLICATED, id, maxRetries: 0, ...options })) }
      return `${status} ${state}`
    }
    const ids = ['cancelled', 'failed', 'succeeded']
    const sendAll = (options = {}) => Promise.all([...ids, 'later'].map((id) => send(id, options)))
    for (const id of ids) assert.equal(await send(id, { rerun: true }), 'stored undefined')
    await send('later', { delay: 60_000 })
    await jobs.cancel('worker', 'cancelled')
    assert.equal(await send('failed', { rerun: true }), 'duplicate waiting')
    await mesh.nodes[4]!.agent('worker', {
      receive: ({ id }) => {
        if (runs.push(id) === 1) throw new Error('down')
      }
    })
    await Promise.allSettled(ids.map((id) => jobs.result('worker', id)))
    assert.deepEqual(
      await sendAll(),
      [...ids, 'scheduled'].map((state) => `duplicate ${state}`)
    )
    assert.deepEqual(await sendAll({ rerun: true }), [
      'stored waiting',
      'stored waiting',
      'duplicate succeeded',
      'duplicate scheduled'
    ])
    await Promise.all(ids.map((id) => jobs.result('worker', id)))
    assert.deepEqual(runs.toSorted(), ['cancelled', 'failed', 'failed', 'succeeded'])
    await assert.rejects(front.send('worker', 2, { ...REPLICATED, id: 'failed', rerun: true }), {
      code: 'ERR_ID_REUSED'
    })
    for (const wrong of [{ rerun: 1 }, { rerun: true, delay: 1 }, { rerun: true, durable: true }])
      await assert.rejects(send('failed', wrong), { code: 'ERR_CONFIG', details: { key: 'rerun' } })
  })

  it('runs once for each send, whichever answer of the leader is lost', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    const leader = await kit.leader()
    let runs = 0
    await mesh.nodes[4]!.agent('worker', {
      receive: () => {
        runs++
        throw new Error('down')
      }
    })
    const options = { ...REPLICATED, id: 'a', maxRetries: 0, rerun: true }
    // The first round stores the job. The later ones lose an answer a little later each time.
    for (let round = 0; round < 10; round++) {
      const sent = front.send('worker', 1, options)
      await mesh.advance(1 + round)
      mesh.block(leader, 3)
      await mesh.advance(2_100)
      mesh.heal()
      assert.equal((await sent).status, 'stored')
      await assert.rejects(jobs.result('worker', 'a'), { message: /down/ })
      assert.equal(runs, round + 1)
    }
  })
})
