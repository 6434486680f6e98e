import assert from 'node:assert/strict'
import { StoredVersions } from '../../../src/consensus/control-plane/stored-versions.ts'
import { createMemoryStore } from '../../../src/storage/store/memory-store.ts'
import { collect, jobsMesh, REPLICATED } from '../../jobs/kit.ts'

describe('the version of a voter that is down', () => {
  it('outlasts a restart of all other nodes, so that the first step can be stored', async () => {
    await using kit = await jobsMesh({ workers: 0 })
    const { mesh } = kit
    await kit.front.send('worker', 20, { ...REPLICATED, id: 'first' })
    for (const i of [0, 1, 2, 3]) mesh.crash(i)
    for (const i of [0, 1, 3]) await mesh.restart(i)
    const node = mesh.nodes[3]!
    await node.agent('worker', { handle: { work: ({ data }, ctx) => ctx.step('add', () => data + 1) } })
    const found = await collect(node.jobs.list({ idPrefix: 'fir' }))
    assert.deepEqual(
      found.map(({ id }) => id),
      ['first']
    )
    const receipt = await (await node.agent('front')).send('worker', 1, REPLICATED)
    assert.equal(await node.jobs.result('worker', receipt.id, { timeout: 20_000 }), 2)
  })

  it('follows a rollback, and yields to an announcement', async () => {
    const store = createMemoryStore()
    const run = async (announced: Record<string, number>) => {
      const versions = new Map(Object.entries(announced))
      const stored = new StoredVersions(store, versions)
      await stored.load()
      stored.update(['a', 'b', 'unseen'])
      await store.sync()
      return Object.fromEntries(versions)
    }
    await run({ a: 3, b: 3, standby: 3 })
    assert.deepEqual(await run({ b: 2 }), { a: 3, b: 2 })
    assert.deepEqual(await run({}), { a: 3, b: 2 })
  })
})
