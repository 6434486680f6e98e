import assert from 'node:assert/strict'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { setImmediate } from 'node:timers/promises'
import { createNode } from '../../src/index.ts'
import { delayProxy } from '../kit/delay-proxy.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'
import { Loopback } from '../network/loopback.ts'

const listen = ['/ip4/127.0.0.1/tcp/0']
const limits = { failureTimeout: 1_000 }

describe('a slow handshake', () => {
  it('causes no departure, and the node is still reported when it fails [slow]', async function () {
    this.timeout(90_000)
    const options = { limits, overlay: { type: 'hyparview' } } as const
    await using seed = await createNode({ ...options, name: 'seed', listen })
    const port = Number(String(seed.multiaddrs[0]).split('/')[4])
    // A round trip takes longer than the failure timeout.
    using proxy = await delayProxy(port, 600)
    const bootstrap = [`/ip4/127.0.0.1/tcp/${proxy.port}/p2p/${seed.peerId}`]
    await using joiner = await createNode({ ...options, name: 'joiner', listen, bootstrap })
    const recordings = [seed, joiner].map((node) => record(node.events()))
    let closed = 0
    joiner.libp2p.addEventListener('connection:close', () => closed++)
    await joiner.ready({ timeout: 40_000 })
    await seed.agent('echo', { handle: { echo: ({ data }) => data } })
    const caller = await joiner.agent('caller')
    await until('the agent to be known', () => joiner.agents('echo').length === 1)
    assert.equal((await caller.request('echo', 1, { type: 'echo', timeout: 20_000 })).data, 1)
    assert.deepEqual(
      recordings.flatMap(({ all }) => all.filter(({ kind }) => kind === 'peer-left')),
      []
    )
    assert.equal(closed, 0)
    await joiner.libp2p.stop()
    await recordings[0]!.first(({ kind }) => kind === 'peer-left')
  })

  it('goes on if the address answered while the event loop was blocked', async () => {
    const loopback = new Loopback()
    const block = (): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 150)
    try {
      const [near, far] = [await loopback.start([], { addressDialTimeout: 100 }), await loopback.start()]
      // Timers run before sockets are polled again.
      await setImmediate()
      subscribe('net.client.socket', block)
      assert.equal(await near.host.dial(far.host.addresses()[0]!), far.host.peer)
    } finally {
      unsubscribe('net.client.socket', block)
      await loopback.stop()
    }
  })
})
