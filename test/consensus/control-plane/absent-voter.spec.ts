import assert from 'node:assert/strict'
import { collect, jobsMesh, REPLICATED } from '../../jobs/kit.ts'

describe('a voter that stays down', () => {
  it('does not keep the first step from being stored after all other nodes have restarted', async () => {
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
})
