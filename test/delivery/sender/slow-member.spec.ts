import assert from 'node:assert/strict'
import { settlementOf, withMesh } from '../../agent/fixtures.ts'
import { SMALL } from '../../kit/full-mailbox.ts'
import { numbers } from '../../kit/numbers.ts'

const never = (): Promise<void> => new Promise(() => {})

describe('a full instance', () => {
  for (const delivery of ['at-most-once', 'at-least-once'] as const) {
    it(`does not block messages that another can take: ${delivery}`, async () => {
      await withMesh({ nodes: 3 }, async (mesh) => {
        const handled: number[] = []
        const receive = ({ data }: { data: number }) => void handled.push(data)
        await mesh.run(mesh.nodes[0]!.agent('worker', { receive: never, ...SMALL }))
        await mesh.run(mesh.nodes[1]!.agent('worker', { receive, ...SMALL }))
        const agent = await mesh.run(mesh.nodes[2]!.agent('sender'))
        const fates = numbers(200).map(async (i) => {
          await mesh.sleep(5 * i)
          return agent.send('worker', i, { delivery })
        })
        const ends = fates.map(settlementOf)
        await mesh.advance(1_100)
        assert.deepEqual(
          ends.filter(({ status }) => status === 'rejected'),
          []
        )
        assert.ok(handled.length >= 180, `${handled.length} of 200 were handled`)
      })
    })

    it(`blocks messages only until another resumes or joins: ${delivery}`, async () => {
      await withMesh({ nodes: 4 }, async (mesh) => {
        const handled = new Set<number>()
        const receive = async ({ data }: { data: number }): Promise<void> => {
          await mesh.sleep(10)
          handled.add(data)
        }
        await mesh.run(mesh.nodes[0]!.agent('worker', { receive: never, ...SMALL }))
        await mesh.run(mesh.nodes[1]!.agent('worker', { receive: never, ...SMALL }))
        const agent = await mesh.run(mesh.nodes[2]!.agent('sender'))
        const send = (i: number) => settlementOf(agent.send('worker', i, { delivery, timeout: 60_000 }))
        // Both instances fill up, so later messages wait.
        for (const i of numbers(60)) {
          send(i)
          await mesh.advance(2)
        }
        const waiting = numbers(20, 100).map(send)
        await mesh.advance(20)
        assert.ok(waiting.every(({ status }) => status === 'pending'))
        await mesh.run(mesh.nodes[3]!.agent('worker', { receive, ...SMALL }))
        await mesh.advance(1_500)
        assert.deepEqual(
          numbers(20, 100).filter((i) => !handled.has(i)),
          []
        )
      })
    })
  }
})
