import assert from 'node:assert/strict'
import { withMesh } from '../agent/fixtures.ts'
import { numbers } from '../kit/numbers.ts'

describe('a durable subscription that has forgotten a publisher', () => {
  it('receives its new publications without duplicates when it returns', async () => {
    const settings = { limits: { retention: { age: 10_000 } } }
    await withMesh({ nodes: [settings, settings], disks: true }, async (mesh) => {
      const heard: unknown[] = []
      const read = async (): Promise<void> => {
        const clerk = await mesh.nodes[1]!.agent('clerk')
        for await (const { data } of clerk.subscribe('news', { durable: true, name: 'paper' })) heard.push(data)
      }
      void read()
      await mesh.advance(1_000)
      const publish = async (life: number): Promise<void> => {
        const shop = await mesh.run(mesh.nodes[0]!.agent('shop'))
        for (const i of numbers(5)) await mesh.run(shop.publish('news', `${life}/${i}`, { durable: true }))
        await mesh.advance(5_000)
      }
      await publish(1)
      mesh.crash(0)
      await mesh.advance(60_000)
      // The same holds for a restarted reader.
      await mesh.restart(1)
      void read()
      await mesh.advance(10_000)
      await mesh.restart(0)
      await mesh.advance(10_000)
      await publish(2)
      assert.deepEqual(
        heard,
        [1, 2].flatMap((life) => numbers(5).map((i) => `${life}/${i}`))
      )
    })
  })
})
