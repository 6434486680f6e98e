import assert from 'node:assert/strict'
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
    world.forgetConnections('a')
    far.channel.write(text('lost'))
    await world.time.advance(60_000)
    assert.deepEqual([near.closes, near.text(), far.closes], [['ERR_LINK_CLOSED'], '', []])
    await world.time.run(a!.dial(b!.peer), 1_000)
    assert.deepEqual([a!.connections(b!.peer).length, b!.connections(a!.peer).length], [1, 2])
  })
})
