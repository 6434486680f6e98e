import assert from 'node:assert/strict'
import type { MeshError } from '../../../protocols/errors.ts'
import type { LogOffset, SubscribeOptions } from '../../../src/pubsub/common/types.ts'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'

const DURABLE = { durable: true, name: 'audit' } as const

/** Node 0 publishes, always in the same millisecond, so that times cannot tell its entries apart. */
class Shop {
  readonly #mesh: Mesh
  #shiftedAt: number

  constructor(mesh: Mesh) {
    this.#mesh = mesh
    this.#shiftedAt = mesh.now
  }

  /** Publishes from a new process. */
  async run(...orders: string[]): Promise<void> {
    const mesh = this.#mesh
    const agent = await (await mesh.restart(0)).agent('shop')
    mesh.shiftClock(0, this.#shiftedAt - mesh.now)
    this.#shiftedAt = mesh.now
    await Promise.all(orders.map((order) => agent.publish('orders', order, { durable: true })))
  }
}

/** Starts a subscriber and reads what is available. */
async function read(mesh: Mesh, node = 1, options: SubscribeOptions = { ...DURABLE, from: 'start' }) {
  const subscription = (await (await mesh.restart(node)).agent('auditor')).subscribe('orders', options)
  const orders: string[] = []
  const positions: LogOffset[] = []
  const gaps: unknown[] = []
  const loop = async (): Promise<void> => {
    try {
      for await (const { data } of subscription) {
        orders.push(data)
        positions.push(subscription.position!)
      }
    } catch (error) {
      gaps.push((error as MeshError).details?.['reason'])
      await loop()
    }
  }
  void loop()
  await mesh.advance(8_000)
  return { orders, positions, gaps }
}

describe('a publication log that is restored while its subscriber is down', () => {
  let mesh: Mesh
  let shop: Shop
  let backup: ReturnType<Mesh['snapshot']>
  beforeEach(async () => {
    mesh = await createMesh({ nodes: 3, disks: true })
    shop = new Shop(mesh)
    await shop.run('a', 'b')
    backup = mesh.snapshot(0)
  })
  afterEach(() => mesh[Symbol.asyncDispose]())

  it('delivers exactly the new entries, across further restarts', async () => {
    await shop.run('c')
    await shop.run('d')
    assert.deepEqual((await read(mesh)).orders, ['a', 'b', 'c', 'd'])
    mesh.crash(1)
    mesh.restore(0, backup)
    await shop.run('e', 'f')
    await shop.run('g')
    const [first, second] = [await read(mesh), await read(mesh)]
    assert.deepEqual([first.orders, first.gaps], [['e', 'f', 'g'], ['log-replaced']])
    assert.deepEqual([second.orders, second.gaps], [[], []])
  })

  it('is read from the start after a position in a discarded run', async () => {
    await shop.run('c')
    const from = { after: (await read(mesh)).positions.slice(-1), time: 0 }
    assert.deepEqual((await read(mesh, 1, { from })).orders, [])
    mesh.restore(0, backup)
    await shop.run('d')
    assert.deepEqual((await read(mesh, 1, { from })).orders, ['a', 'b', 'd'])
  })

  it('is not suspected after more restarts than a history holds [slow]', async () => {
    await read(mesh)
    for (const node of [1, 2]) mesh.crash(node)
    const orders = Array.from({ length: 34 }, (_, i) => `order ${i}`)
    for (const order of orders) await shop.run(order)
    const seen = await read(mesh)
    assert.deepEqual([seen.orders, seen.gaps], [orders, []])
  })
})
