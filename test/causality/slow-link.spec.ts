import assert from 'node:assert/strict'
import type { Mesh } from '../../src/testing/mesh.ts'
import { advanceUntil, assertCrossedOnce, indexOf, payload, slowMesh } from '../pubsub/slow-link.ts'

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
      camera.subscribe('frames', { delivery: 'at-most-once' })
      await mesh.advance(10_000)
      const { path } = await camera.publish('frames', payload(1_300_000), CAUSAL)
      assert.equal(path, directFanout === 0 ? 'gossip' : 'direct')
      await camera.send('viewer', payload(1, 1), { ...CAUSAL, type: 'note', delivery: 'at-most-once' })
      await advanceUntil(mesh, () => received.length === 2)
      assert.deepEqual(received, [0, 1])
    })
  }
})

describe('causal order after a relayed broadcast', () => {
  const NOTE = { ...CAUSAL, type: 'note', delivery: 'at-most-once' } as const
  const FRAMES = 10

  function broadcastMesh(type: 'full-mesh' | 'hyparview'): Promise<Mesh> {
    const options = { limits: { directFanout: 0 }, overlay: { type } }
    return slowMesh({ nodes: [options, options, options] })
  }

  async function watch(mesh: Mesh, node: number, name: string) {
    const received: number[] = []
    const take = (message: { data?: unknown }): void => void received.push(indexOf(message))
    const agent = await mesh.nodes[node]!.agent(name, { receive: { note: take } })
    void (async () => {
      for await (const message of agent.subscribe('frames', { delivery: 'at-most-once' })) take(message)
    })().catch(() => {})
    return { agent, received }
  }

  const cases = [
    ['full-mesh', 'subscriber', 'publisher', 1_000],
    ['full-mesh', 'subscriber', 'witness', 8_000],
    ['full-mesh', 'publisher', 'publisher', 8_000],
    ['hyparview', 'subscriber', 'witness', 1_000]
  ] as const
  for (const [overlay, slow, sender, delay] of cases) {
    it(`holds for the ${sender}'s message ${delay} ms later, with a slow ${slow} in ${overlay}`, async () => {
      await using mesh = await broadcastMesh(overlay)
      const camera = await mesh.nodes[slow === 'publisher' ? 1 : 0]!.agent('camera')
      const { received } = await watch(mesh, slow === 'publisher' ? 0 : 1, 'viewer')
      const witness = await watch(mesh, 2, 'witness')
      await mesh.advance(12_000)
      for (let i = 0; i < FRAMES; i++) {
        const { path } = await mesh.run(camera.publish('frames', payload(50_000, i), CAUSAL))
        assert.equal(path, 'gossip')
      }
      await mesh.advance(delay)
      await mesh.run((sender === 'witness' ? witness.agent : camera).send('viewer', payload(1, FRAMES), NOTE))
      await advanceUntil(mesh, () => received.length > FRAMES)
      assert.deepEqual(received, [...Array(FRAMES + 1).keys()])
      if (overlay === 'full-mesh' && slow === 'subscriber') await assertCrossedOnce(mesh, FRAMES * 50_000)
    })
  }

  /** The witness answers the last frame after `delay` ms. Its history has no room for that frame to linger. */
  async function answerFromBusyWitness(delay: number, skew: number) {
    await using mesh = await broadcastMesh('full-mesh')
    mesh.shiftClock(0, skew)
    const gaps: string[] = []
    void (async () => {
      for await (const event of mesh.nodes[1]!.events()) if (event.kind === 'causal-gap') gaps.push(event.reason)
    })()
    const camera = await mesh.nodes[0]!.agent('camera')
    const { received } = await watch(mesh, 1, 'viewer')
    const witness = await watch(mesh, 2, 'witness')
    const others = Array.from({ length: 9 }, (_, i) => `other-${i}`)
    for (const agent of [camera, witness.agent])
      for (const topic of others) agent.subscribe(topic, { delivery: 'at-most-once' })
    await mesh.advance(12_000)
    for (let i = 0; i < FRAMES; i++) await mesh.run(camera.publish('frames', payload(50_000, i), CAUSAL))
    await advanceUntil(mesh, () => witness.received.length === FRAMES)
    for (const topic of others) await mesh.run(witness.agent.publish(topic, 0, CAUSAL))
    await mesh.advance(delay)
    await mesh.run(witness.agent.send('viewer', payload(1, FRAMES), NOTE))
    await advanceUntil(mesh, () => received.length > FRAMES)
    await mesh.advance(5_000)
    return { isInOrder: received.at(-1) === FRAMES, gaps }
  }

  for (const skew of [0, 10_000, -10_000]) {
    it(`raises one event if a message that no longer names the broadcast overtakes it, with ${skew} ms of skew`, async () => {
      assert.deepEqual(await answerFromBusyWitness(5_000, skew), { isInOrder: false, gaps: ['late'] })
    })

    it(`raises no event for a slow broadcast that nothing overtakes, with ${skew} ms of skew`, async () => {
      assert.deepEqual(await answerFromBusyWitness(1_000, skew), { isInOrder: true, gaps: [] })
    })
  }

  it('costs a new subscriber only one request', async () => {
    await using mesh = await broadcastMesh('full-mesh')
    const camera = await mesh.nodes[0]!.agent('camera')
    await watch(mesh, 1, 'witness')
    camera.subscribe('frames', { delivery: 'at-most-once' })
    await mesh.advance(12_000)
    assert.equal((await mesh.run(camera.publish('frames', payload(1), CAUSAL))).path, 'gossip')
    await mesh.advance(8_000)
    const { received } = await watch(mesh, 2, 'viewer')
    await mesh.advance(1_000)
    await mesh.run(camera.send('viewer', payload(1, 1), NOTE))
    await mesh.advance(150)
    assert.deepEqual(received, [1])
  })
})
