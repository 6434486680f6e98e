import assert from 'node:assert/strict'
import { advanceUntil, indexOf, payload, slowMesh } from '../pubsub/slow-link.ts'

const CAUSAL = { ordering: 'causal' } as const

describe('causal order on a slow link', () => {
  const paths = [
    ['a link', 'at-most-once', 32],
    ['a stream', 'at-least-once', 32],
    ['a broadcast channel', 'at-most-once', 0]
  ] as const
  for (const [name, delivery, directFanout] of paths) {
    it(`waits for a publication that travels on ${name}`, async () => {
      await using mesh = await slowMesh({ nodes: [{ limits: { directFanout } }, { limits: { directFanout } }] })
      const received: number[] = []
      const take = (message: { data?: unknown }): void => void received.push(indexOf(message))
      const camera = await mesh.nodes[0]!.agent('camera')
      const viewer = await mesh.nodes[1]!.agent('viewer', { receive: { note: take } })
      void (async () => {
        for await (const message of viewer.subscribe('frames', { delivery })) take(message)
      })().catch(() => {})
      // A channel is used once it has two members.
      camera.subscribe('frames')
      await mesh.advance(10_000)
      const { path } = await camera.publish('frames', payload(1_300_000), CAUSAL)
      assert.equal(path, directFanout === 0 ? 'gossip' : 'direct')
      await camera.send('viewer', payload(1, 1), { ...CAUSAL, type: 'note', delivery: 'at-most-once' })
      await advanceUntil(mesh, () => received.length === 2)
      assert.deepEqual(received, [0, 1])
    })
  }
})
