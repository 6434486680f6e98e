import assert from 'node:assert/strict'
import { limitsMesh } from './kit.ts'

async function keyMesh({ voters = 3 } = {}) {
  const kit = await limitsMesh({ voters, workers: 1, concurrency: 1, ms: 3_000 })
  return {
    ...kit,
    edit: (id: string, onKey?: string, options = {}) => kit.send({ id, key: 'doc', onKey, ...options }),
    states: (...ids: string[]) => Promise.all(ids.map(async (id) => (await kit.get(id)).state)),
    started: () => kit.starts.map(({ id }) => id)
  }
}

describe('the option onKey', () => {
  it("'skip' returns the unfinished job of the key, type and tenant", async () => {
    await using kit = await keyMesh()
    const receipts = await Promise.all([
      kit.edit('a', 'skip'),
      kit.edit('b', 'skip'),
      kit.edit('c', 'skip', { tenant: 't' })
    ])
    assert.deepEqual(
      receipts.map(({ id, status }) => `${id} ${status}`),
      ['a stored', 'a duplicate', 'c stored']
    )
    await kit.succeeded(2)
    assert.equal((await kit.edit('b', 'skip')).status, 'stored')
  })

  it("'replace' spares a job that has only just started, and a repeated id cancels nothing", async () => {
    await using kit = await keyMesh()
    await kit.edit('a', 'replace')
    // The worker reports a start only after 20 ms, so the leader does not know of it yet.
    for (let ms = 0; ms < 1_000 && kit.starts.length === 0; ms++) await kit.mesh.advance(1)
    for (const id of ['b', 'c']) await kit.edit(id, 'replace')
    assert.equal((await kit.edit('b', 'replace')).status, 'duplicate')
    await kit.result('c')
    assert.deepEqual(await kit.states('a', 'b'), ['succeeded', 'cancelled'])
    assert.deepEqual(kit.started(), ['a', 'c'])
  })

  it("'replace' cancels a job in the queue of a busy worker", async () => {
    await using kit = await keyMesh({ voters: 1 })
    await kit.send({ id: 'other' })
    await kit.edit('a', 'replace')
    await kit.mesh.advance(1_500)
    await kit.edit('b', 'replace')
    await kit.result('b')
    assert.deepEqual(kit.started(), ['other', 'b'])
  })

  it("'restart' cancels a running job too", async () => {
    await using kit = await keyMesh({ voters: 1 })
    await kit.edit('a')
    await kit.edit('b')
    await kit.mesh.advance(100)
    await kit.edit('c', 'restart')
    await kit.result('c')
    assert.deepEqual(await kit.states('a', 'b'), ['cancelled', 'cancelled'])
    assert.deepEqual(kit.started(), ['a', 'c'])
  })

  it("'restart' leaves the attempt of a job that has only just started in its history", async () => {
    await using kit = await keyMesh({ voters: 1 })
    await kit.edit('a')
    while ((await kit.get('a')).state !== 'running') await kit.mesh.advance(1)
    await kit.edit('b', 'restart')
    const { attempts, history } = await kit.get('a')
    assert.deepEqual([attempts, history!.map(({ outcome }) => outcome)], [1, ['cancelled']])
  })

  it("'restart' lets a job finish after maxDelay", async () => {
    await using kit = await keyMesh({ voters: 1 })
    for (let i = 0; i < 7; i++) {
      await kit.edit(`edit-${i}`, 'restart', { maxDelay: 2_500 })
      await kit.mesh.advance(1_000)
    }
    await kit.result('edit-2')
    assert.deepEqual(await kit.states('edit-0', 'edit-1', 'edit-3'), Array(3).fill('cancelled'))
  })

  it("'restart' leaves the result to an exactly-once job that has committed", async () => {
    await using kit = await limitsMesh({ workers: 0 })
    const once = { delivery: 'exactly-once' } as const
    const work = async ({ id }, ctx) => {
      await ctx.commit([{ type: 'put', key: 'last', value: id }], { result: id })
      await kit.delay(1_000)
    }
    await kit.mesh.nodes[3]!.agent('worker', { receive: { work: [work, once] } })
    await kit.send({ id: 'a', key: 'doc', ...once })
    await kit.mesh.advance(500)
    await kit.send({ id: 'b', key: 'doc', onKey: 'restart', ...once })
    assert.deepEqual([await kit.result('a'), await kit.result('b')], ['a', 'b'])
  })

  it('debounces with a delay, for no longer than maxDelay', async () => {
    await using kit = await keyMesh({ voters: 1 })
    await kit.jobs.counts()
    const first = kit.mesh.now
    for (let i = 0; i < 15; i++) {
      await kit.edit(`edit-${i}`, 'replace', { delay: 2_000, maxDelay: 9_500 })
      await kit.mesh.advance(1_000)
    }
    await kit.result('edit-14')
    assert.deepEqual(kit.started(), ['edit-9', 'edit-14'])
    assert.ok(Math.abs(kit.starts[0]!.at - first - 9_500) <= 100)
  })
})
