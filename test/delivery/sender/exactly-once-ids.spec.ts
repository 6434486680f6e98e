import assert from 'node:assert/strict'
import type { Receiver } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'

const ORDER = { type: 'book', delivery: 'exactly-once', id: 'order-7' } as const

const count: Receiver = async (_, ctx) =>
  ctx.commit([{ type: 'put', key: 'orders', value: ((await ctx.state.get('orders')) ?? 0) + 1 }])

describe('the id of an exactly-once message', () => {
  it('is refused without a disk, unless the state ends with the sender', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const remote = await mesh.nodes[1]!.agent('remote', { receive: count })
    const local = await mesh.nodes[0]!.agent('local', { receive: count })
    for (const options of [ORDER, { ...ORDER, delay: 10 }])
      await assert.rejects(local.send('remote', 1, options), { code: 'ERR_NO_DATA_DIR', message: /dataDir/ })
    for (let i = 0; i < 2; i++) await local.send('local', 1, ORDER)
    assert.deepEqual([await remote.state.get('orders'), await local.state.get('orders')], [undefined, 1])
  })

  it('commits once if its sender crashes before the acknowledgement', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    let runs = 0
    const ledger = await mesh.nodes[0]!.agent('ledger', {
      receive: (message, ctx) => {
        if (++runs === 1) mesh.crash(1)
        return count(message, ctx)
      }
    })
    const shop = await mesh.nodes[1]!.agent('shop')
    shop.send('ledger', 1, ORDER).catch(() => {})
    await mesh.advance(1_000)
    const restarted = await mesh.restart(1)
    await restarted.ready()
    await (await restarted.agent('shop')).send('ledger', 1, ORDER)
    await mesh.advance(5_000)
    assert.equal(await ledger.state.get('orders'), 1)
  })
})
