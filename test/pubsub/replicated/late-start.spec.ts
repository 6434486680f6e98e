import assert from 'node:assert/strict'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'
import { range, read } from './kit.ts'

const TOTAL = { ordering: 'total' } as const

async function subscribe(mesh: Mesh, i: number) {
  const subscription = (await mesh.nodes[i]!.agent('reader')).subscribe('orders')
  await subscription.ready
  return read(subscription)
}

describe('a subscription on a node that opens the control plane late', () => {
  it('gets what was ordered while it was away, whatever the clocks say, and also if the publisher has gone', async () => {
    await using mesh = await createMesh({ nodes: [{ controlPlane: { expect: 1 } }, {}, {}], disks: true })
    const shop = await mesh.nodes[1]!.agent('shop')
    const reader = await subscribe(mesh, 2)
    mesh.partition([0, 1], [2])
    await mesh.advance(90_000)
    mesh.shiftClock(1, -3_600_000)
    for (const data of [0, 1]) await shop.publish('orders', data, TOTAL)
    await mesh.nodes[1]!.stop()
    mesh.heal()
    await mesh.advance(60_000)
    assert.deepEqual([reader.got, reader.errors], [[0, 1], []])
  })

  it('gets no earlier publication if it joins restarted voters before their election', async () => {
    const voter = { controlPlane: { expect: 3 } }
    await using mesh = await createMesh({ nodes: [voter, voter, voter, {}], disks: true })
    await (await mesh.nodes[3]!.agent('shop')).publish('orders', 'earlier', { ...TOTAL, timeout: 30_000 })
    await mesh.advance(2_000)
    for (const i of range(0, 4)) mesh.crash(i)
    await mesh.restart(0)
    await mesh.restart(3)
    const reader = await subscribe(mesh, 3)
    for (const i of [1, 2]) await mesh.restart(i)
    await mesh.advance(20_000)
    await (await mesh.nodes[1]!.agent('shop')).publish('orders', 'later', TOTAL)
    await mesh.advance(2_000)
    assert.deepEqual([reader.got, reader.errors], [['later'], []])
  })
})
