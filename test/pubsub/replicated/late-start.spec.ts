import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'
import { read } from './kit.ts'

const TOTAL = { ordering: 'total' } as const

describe('a subscription on a node that was away during ordered publications', () => {
  it('gets those since its creation, also if the publisher has gone', async () => {
    await using mesh = await createMesh({ nodes: [{ controlPlane: { expect: 1 } }, {}, {}], disks: true })
    const [shop, reader] = await Promise.all([1, 2].map((i) => mesh.nodes[i]!.agent(`agent-${i}`)))
    const subscribe = async () => {
      const subscription = reader!.subscribe('orders')
      await subscription.ready
      return read(subscription)
    }
    const older = await subscribe()
    mesh.partition([0, 1], [2])
    await mesh.advance(90_000)
    await shop!.publish('orders', 'earlier', TOTAL)
    await mesh.advance(1_000)
    const newer = await subscribe()
    await shop!.publish('orders', 'later', TOTAL)
    await mesh.nodes[1]!.stop()
    mesh.heal()
    await mesh.advance(60_000)
    assert.deepEqual([older.got, newer.got, older.errors, newer.errors], [['earlier', 'later'], ['later'], [], []])
  })
})
