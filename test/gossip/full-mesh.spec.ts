import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createMesh } from '../../src/testing/index.ts'

describe('the rumours of a mesh at its size limit', () => {
  it('are refused before a late listener would miss one, except those of a quiet node [slow]', async () => {
    await using mesh = await createMesh({ nodes: 6 })
    const options = { ttl: 3_600_000 }
    let accepted = 0
    for (const node of mesh.nodes.slice(1)) {
      const fill = async (): Promise<void> => {
        for (let i = 0; i < 300; i++, accepted++) await node.gossip.spread('noise', randomBytes(60_000), options)
      }
      await assert.rejects(fill(), { code: 'ERR_QUEUE_FULL' })
      await mesh.advance(2_000)
    }
    await mesh.nodes[0]!.gossip.spread('last', 1, options)
    let heard = 0
    for await (const { message } of mesh.nodes[0]!.gossip.listen('*')) {
      if (message.data === 1) break
      heard++
    }
    assert.equal(heard, accepted)
  })

  it('fail the listeners of an evicted topic after a partition, also on a late node [slow]', async () => {
    await using mesh = await createMesh({ nodes: 7 })
    const ttl = 600_000
    mesh.crash(6)
    mesh.partition([0, 1, 2], [3, 4, 5])
    for (const node of mesh.nodes.slice(0, 6)) {
      for (let i = 0; i < 200; i++) await node.gossip.spread('noise', randomBytes(60_000), { ttl })
    }
    mesh.heal()
    await mesh.advance(120_000)
    const { gossip } = await mesh.restart(6)
    const [noise, quiet] = [gossip.listen('noise'), gossip.listen('quiet')]
    const heard: unknown[] = []
    const read = async (rumours: typeof noise): Promise<void> => {
      for await (const { message } of rumours) if (typeof message.data === 'string') heard.push(message.data)
    }
    const reading = [read(quiet)]
    await assert.rejects(read(noise), { code: 'ERR_GAP', message: /evicted/ })
    await mesh.advance(120_000)
    await assert.rejects(read(gossip.listen('*')), { code: 'ERR_GAP' })

    await mesh.advance(ttl)
    reading.push(read(gossip.listen('*')))
    await mesh.advance(2_000)
    await mesh.nodes[0]!.gossip.spread('quiet', 'quiet')
    await mesh.advance(2_000)
    await mesh.nodes[6]!.stop()
    await Promise.all(reading)
    assert.deepEqual(heard, ['quiet', 'quiet'])
  })
})
