import assert from 'node:assert/strict'
import { createNode } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'

describe('gossip maps of short programs', () => {
  it('deliver writes and deletions without ready or flush', async () => {
    await using server = await createNode()
    const prices = server.gossip.map('prices')
    prices.set('obsolete', 1)
    const script = await createNode({ bootstrap: server.multiaddrs })
    const own = script.gossip.map('prices')
    own.delete('obsolete')
    for (let i = 0; i < 3_000; i++) own.set(`item-${i}`, i)
    await script.stop()
    assert.deepEqual([prices.size, prices.has('obsolete')], [3_000, false])
  })

  it('read what a restarted node has stored by default', async () => {
    await using folder = await temporaryFolder()
    const first = await createNode({ dataDir: folder.path })
    first.gossip.map('flags').set('model', 'large')
    await first.stop()
    await using server = await createNode({ dataDir: folder.path })
    await using script = await createNode({ bootstrap: server.multiaddrs })
    const flags = script.gossip.map('flags')
    await flags.ready
    assert.equal(flags.get('model'), 'large')
  })
})
