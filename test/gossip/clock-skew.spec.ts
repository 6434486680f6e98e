import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'

describe('a rumour whose signed time is too far from the clock of a node', () => {
  for (const shift of [-100_000, 300_000]) {
    it(`fails the listeners of its topic there, with a shift of ${shift} ms`, async () => {
      await using mesh = await createMesh({ nodes: 3 })
      mesh.shiftClock(0, shift)
      const { gossip } = mesh.nodes[1]!
      const [config, other] = [gossip.listen('config'), gossip.listen('other')]
      const waiting = other.next()
      await mesh.nodes[0]!.gossip.spread('config', 'skewed')
      await assert.rejects(config.next(), { code: 'ERR_GAP', details: { pattern: 'config', reason: 'clock' } })
      await mesh.advance(35_000)
      for (const topic of ['config', 'other']) await mesh.nodes[2]!.gossip.spread(topic, 'later')
      await mesh.advance(1_000)
      assert.equal((await config.next()).value.message.data, 'later')
      assert.equal((await waiting).value.message.data, 'later')
    })
  }

  it('is not offered by a node whose own clock has passed its end, as after a sleep', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    mesh.partition([0], [1])
    await mesh.nodes[0]!.gossip.spread('config', 'old')
    for (const i of [0, 1]) mesh.shiftClock(i, 600_000)
    const waiting = mesh.nodes[1]!.gossip.listen('config').next()
    mesh.heal()
    await mesh.advance(35_000)
    await mesh.nodes[0]!.gossip.spread('config', 'new')
    assert.equal((await waiting).value.message.data, 'new')
  })
})
