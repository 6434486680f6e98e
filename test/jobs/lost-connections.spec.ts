import assert from 'node:assert/strict'
import { collect, jobsMesh, progressOf, REPLICATED } from './kit.ts'

/** One voter, the submitter and two workers. Only the first worker hosts the agent until `addWorker()`. */
async function pool(delivery?: 'exactly-once') {
  const kit = await jobsMesh({ voters: 1, workers: 2 })
  const starts: { worker: number; at: number }[] = []
  const host = (worker: number) => {
    const work = async ({ data: seconds }, ctx) => {
      starts.push({ worker, at: kit.mesh.now })
      for (let i = 0; i < seconds && !ctx.signal.aborted; i++) {
        await kit.mesh.sleep(1_000)
        await ctx.progress(i)
      }
      return 'done'
    }
    return kit.mesh.nodes[worker]!.agent('worker', { receive: { work: [work, { delivery, concurrency: 1 }] } })
  }
  const send = (seconds: number) => kit.front.send('worker', seconds, { ...REPLICATED, delivery })
  await host(2)
  await (await send(0)).settled
  starts.length = 0
  const cut = (i: number): void =>
    kit.mesh.partition(
      [i],
      [0, 1, 2, 3].filter((other) => other !== i)
    )
  return { ...kit, starts, send, cut, addWorker: () => host(3), ranOn: () => starts.map(({ worker }) => worker) }
}

describe('a replicated job in a network outage', () => {
  for (const [caller, delay] of [
    [1, 0],
    [3, 8_000]
  ] as const) {
    it(`gives its result to a wait that begins ${delay} ms into the caller's outage`, async () => {
      await using kit = await pool()
      const { id } = await kit.send(1)
      const { jobs } = kit.mesh.nodes[caller]!
      kit.cut(caller)
      await kit.mesh.advance(delay)
      const results = [undefined, 300_000, 15_000].map((timeout) =>
        jobs.result('worker', id, { timeout }).catch(({ code }) => code)
      )
      await kit.mesh.advance(50_000)
      kit.mesh.heal()
      await kit.mesh.advance(20_000)
      assert.deepEqual(await Promise.all(results), ['done', 'done', 'ERR_NO_QUORUM'])
    })
  }

  it('moves to another worker when its lease ends', async () => {
    await using kit = await pool()
    await kit.send(30)
    await kit.mesh.advance(500)
    await kit.addWorker()
    const cutAt = kit.mesh.now
    kit.cut(2)
    await kit.mesh.advance(15_000)
    assert.deepEqual(kit.ranOn(), [2, 3])
    assert.ok(kit.starts[1]!.at - cutAt < 5_500)
  })

  for (const delivery of [undefined, 'exactly-once'] as const) {
    it(`does not start from a delayed message after it has moved: ${delivery ?? 'at-least-once'}`, async () => {
      await using kit = await pool(delivery)
      kit.cut(2)
      await kit.send(1)
      await kit.mesh.advance(500)
      await kit.addWorker()
      await kit.mesh.advance(8_000)
      assert.deepEqual(kit.ranOn(), [3])
      kit.mesh.heal()
      await kit.mesh.advance(10_000)
      assert.deepEqual(kit.ranOn(), [3])
    })

    it(`does not start from its former worker's queue after it has moved: ${delivery ?? 'at-least-once'}`, async () => {
      await using kit = await pool(delivery)
      await Promise.all([kit.send(10), kit.send(1)])
      await kit.mesh.advance(20)
      kit.cut(2)
      await kit.addWorker()
      await kit.mesh.advance(20_000)
      kit.mesh.heal()
      await kit.succeeded(3)
      assert.equal(kit.ranOn().filter((worker) => worker === 2).length, 1)
    })
  }

  it('does not start from a delayed message after it was cancelled', async () => {
    await using kit = await pool()
    kit.cut(2)
    const { id } = await kit.send(1)
    await kit.mesh.advance(500)
    await kit.jobs.cancel('worker', id)
    await kit.mesh.advance(10_000)
    kit.mesh.heal()
    await kit.mesh.advance(10_000)
    assert.deepEqual(kit.ranOn(), [])
  })

  for (const [i, role] of ['leader', 'client', 'only worker'].entries()) {
    it(`runs once, and its client gets its progress and result, if the ${role} is away for 40 s`, async () => {
      await using kit = await pool()
      const { id, settled } = await kit.send(5)
      const waits = Promise.all([kit.jobs.result('worker', id), collect(kit.jobs.watch('worker', id)), settled])
      await kit.mesh.advance(1_500)
      kit.cut(i)
      await kit.mesh.advance(40_000)
      kit.mesh.heal()
      const [result, updates] = await kit.mesh.run(waits)
      assert.deepEqual([result, progressOf(updates), kit.ranOn()], ['done', [0, 1, 2, 3, 4], [2]])
    })
  }
})
