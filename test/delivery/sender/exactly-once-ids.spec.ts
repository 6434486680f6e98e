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

  for (const coordinated of [undefined, true])
    it(`is refused after a cancellation that the commit may have overtaken, with coordinated: ${coordinated}`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true, controlPlane: { voters: [0] } })
      const receive: Receiver = (message, ctx) => {
        mesh.partition([0], [1])
        return count(message, ctx)
      }
      const ledger = await mesh.nodes[0]!.agent('ledger', { receive, coordinated })
      const shop = await mesh.nodes[1]!.agent('shop')
      const sent = assert.rejects(shop.send('ledger', 1, ORDER), { code: 'ERR_ABORTED' })
      await mesh.advance(4_000)
      assert.equal(await shop.cancel(ORDER.id), true)
      await sent
      mesh.heal()
      const refused = { code: 'ERR_ID_REUSED', message: /may have committed/ }
      await assert.rejects(shop.send('ledger', 1, ORDER), refused)
      await mesh.nodes[1]!.stop()
      await assert.rejects((await (await mesh.restart(1)).agent('shop')).send('ledger', 1, ORDER), refused)
      assert.equal(await ledger.state.get('orders'), 1)
    })

  it('is free again after a cancellation before any worker had the message', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const shop = await mesh.nodes[1]!.agent('shop')
    for (const options of [{ delay: 60_000 }, { durable: true }]) {
      await shop.send('ledger', 1, { ...ORDER, ...options })
      assert.equal(await shop.cancel(ORDER.id), true)
    }
    const ledger = await mesh.nodes[0]!.agent('ledger', { receive: count })
    await shop.send('ledger', 1, ORDER)
    assert.equal(await ledger.state.get('orders'), 1)
  })

  for (const how of ['dropped', 'evicted'])
    it(`is refused once the letter of a lost worker is ${how}, but not that of a declined message`, async () => {
      await using mesh = await createMesh({ nodes: [{}, { limits: { deadLetters: 1 } }, {}], disks: true })
      await mesh.nodes[0]!.agent('strict', { receive: () => Promise.reject(new Error('declined')) })
      await mesh.nodes[2]!.agent('ledger', { receive: () => new Promise(() => mesh.crash(2)) })
      const { deadLetters } = mesh.nodes[1]!
      const shop = await mesh.nodes[1]!.agent('shop')
      const send = (agent: string, id = ORDER.id): Promise<unknown> =>
        shop.send(agent, 1, { ...ORDER, id, maxRetries: 0, ttl: 5_000 }).catch(({ code }) => code)
      const codes = []
      for (const agent of ['strict', 'ledger']) {
        const first = await send(agent)
        if (how === 'dropped') await deadLetters.drop(ORDER.id)
        else await send('strict', `after-${agent}`)
        const second = await send(agent)
        codes.push(second === first ? 'same' : second)
        for await (const { id } of deadLetters.list()) await deadLetters.drop(id)
      }
      assert.deepEqual(codes, ['same', 'ERR_ID_REUSED'])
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
