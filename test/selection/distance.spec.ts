import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'

describe('the compression of 4 KB for a peer whose first round trip takes 100 ms', () => {
  const data = 'word '.repeat(800)

  /** Returns each new choice from the first sample on. Later round trips take `roundTrip` ms. */
  async function choices(roundTrip: number): Promise<string[]> {
    await using mesh = await createMesh({ nodes: 2, latency: [0.1, 0.1], ready: false })
    const [sender, receiver] = mesh.nodes
    mesh.setLink(1, { latency: [50, 50] })
    await mesh.run(receiver!.agent('worker', { receive: () => {} }))
    await mesh.run(sender!.ready({ peers: 1 }))
    while (sender!.peers()[0]?.rtt === undefined) await mesh.advance(10)
    assert.ok(sender!.peers()[0]!.rtt! >= 100)
    mesh.setLink(1, { latency: [roundTrip / 2, roundTrip / 2] })
    const chosen: string[] = []
    for (const end = mesh.now + 2_000; mesh.now < end; await mesh.advance(50)) {
      const { compression } = sender!.explain({ data }, 'worker')
      if (compression.chosen !== chosen.at(-1)) chosen.push(compression.chosen)
    }
    return chosen
  }

  it('never starts if the delay came from the start of the nodes', async () => {
    assert.deepEqual(await choices(0), ['none'])
  })

  it('starts within 2 s if further samples confirm the distance', async () => {
    assert.deepEqual(await choices(100), ['none', 'zstd'])
  })
})
