import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'
import { hosts, listen, text } from './hosts.ts'

describe('a connection that a router has forgotten', () => {
  it('is reset on one side, and stays open on the other beside a new one', async () => {
    const {
      world,
      hosts: [a, b],
      accepted
    } = await hosts(2)
    const near = listen(await world.time.run(a!.open(b!.peer, '/test'), 1_000))
    const far = accepted[1]![0]!
    const received = b!.receivedFrom!(a!.peer)
    world.forgetConnections('a')
    far.channel.write(text('lost'))
    await world.time.advance(60_000)
    assert.deepEqual([near.closes, near.text(), far.closes], [['ERR_LINK_CLOSED'], '', []])
    assert.equal(b!.receivedFrom!(a!.peer), received)
    await world.time.run(a!.dial(b!.peer), 1_000)
    assert.ok(b!.receivedFrom!(a!.peer) > received)
    assert.deepEqual([a!.connections(b!.peer).length, b!.connections(a!.peer).length], [1, 2])
    await world.time.advance(3_000)
    assert.deepEqual([far.closes, b!.connections(a!.peer).length], [['ERR_LINK_CLOSED'], 1])
  })

  it('leaves its node unreachable for less than 3 s', async () => {
    await using mesh = await createMesh({ nodes: 2, latency: [20, 20] })
    await mesh.nodes[1]!.agent('home', { handle: { echo: ({ data }) => data } })
    const caller = await mesh.nodes[0]!.agent('caller')
    await caller.request('home', 1, { type: 'echo' })
    mesh.forgetConnections(1)
    await mesh.advance(2_500)
    assert.equal((await caller.request('home', 2, { type: 'echo', timeout: 500 })).data, 2)
    assert.throws(() => mesh.forgetConnections(2), { code: 'ERR_CONFIG' })
  })
})
