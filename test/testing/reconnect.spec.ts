import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'
import type { WorldOptions } from '../../src/testing/world.ts'
import { hosts } from './hosts.ts'

const UNREACHABLE = { code: 'ERR_PEER_UNREACHABLE' }

async function pair(options: WorldOptions = {}) {
  const { world, hosts: both } = await hosts(2, options)
  const controller = new AbortController()
  return { world, time: world.time, a: both[0]!, b: both[1]!, controller, signal: controller.signal }
}

describe('a simulated host that reconnects', () => {
  it('connects about a second after a heal, while its earlier dials hang', async () => {
    const { world, time, a, b, signal } = await pair({ timeout: 60_000 })
    world.cut('a', 'b')
    const outcome = a.reconnect(b.peer, signal)
    await time.advance(10_100)
    world.heal('a', 'b')
    assert.equal(await time.run(outcome, 1_100), 'connected')
  })

  it('is refused by a killed process, and waits for a lost machine until its signal aborts', async () => {
    const { world, time, a, b, controller, signal } = await pair()
    world.crash('b')
    assert.equal(await time.run(a.reconnect(b.peer, signal), 100), 'refused')
    world.crash('b', { silent: true })
    time.at(30_000, () => controller.abort())
    await assert.rejects(time.run(a.reconnect(b.peer, signal), 60_000))
    assert.equal(time.now, 30_000)
  })

  it('does not join a dial that was given up', async () => {
    const { world, time, a, b, controller, signal } = await pair({ timeout: 60_000 })
    world.cut('a', 'b')
    time.at(1_000, () => controller.abort())
    await assert.rejects(time.run(a.dial(b.peer, { signal }), 2_000))
    world.heal('a', 'b')
    await time.run(a.dial(b.peer), 100)
  })
})

describe('a simulated host with a new address', () => {
  it('leaves half-open connections, and is unreachable until it has dialled', async () => {
    const { world, time, a, b, signal } = await pair()
    await time.run(a.dial(b.peer), 100)
    assert.deepEqual([world.changeAddress('a')], a.addresses())
    assert.deepEqual([a.isConnected(b.peer), b.isConnected(a.peer)], [false, true])
    await b.hangUp(a.peer)
    await assert.rejects(time.run(b.dial(a.peer), 10_000), UNREACHABLE)
    await time.run(Promise.all([b.reconnect(a.peer, signal), a.dial(b.peer)]), 100)
    await b.hangUp(a.peer)
    await time.run(b.dial(a.peer), 100)
  })

  it('uses only the transports of its new network', async () => {
    const { world, time, a, b } = await pair({ transports: ['quic', 'tcp'] })
    world.changeAddress('a', ['tcp'])
    await time.run(a.dial(b.peer), 100)
    assert.equal(a.transportTo(b.peer), 'tcp')
    await assert.rejects(time.run(a.open(b.peer, '/test', { transport: 'quic' }), 10_000), UNREACHABLE)
  })

  it('is found by a node that restarts', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    assert.throws(() => mesh.changeAddress(0, { transports: [] }), { code: 'ERR_CONFIG' })
    mesh.changeAddress(0)
    await (await mesh.restart(1)).ready({ peers: 1, timeout: 500 })
  })
})
