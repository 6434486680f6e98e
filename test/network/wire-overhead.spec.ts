import assert from 'node:assert/strict'
import { Socket } from 'node:net'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import { createLibp2pNetwork, type Libp2pNetwork } from '../../src/network/network.ts'

/** Write coalescing uses libp2p internals. This test detects an upgrade that breaks it. */
describe('the cost of a single small message', () => {
  const networks: Libp2pNetwork[] = []

  async function network(): Promise<Libp2pNetwork> {
    const made = await createLibp2pNetwork({ identity: await loadIdentity(), listen: ['/ip4/127.0.0.1/tcp/0'] })
    networks.push(made)
    await made.host.start()
    return made
  }

  afterEach(async () => {
    await Promise.all(networks.splice(0).map(({ host }) => host.stop()))
  })

  it('costs the sender one socket write and the receiver none', async () => {
    const [a, b] = [await network(), await network()]
    const opened = Promise.withResolvers<void>()
    let received = 0
    let arrived: () => void = () => {}
    b.host.handle('/test/thrift', (channel) => {
      channel.onBytes = (bytes) => {
        received += bytes.length
        arrived()
      }
      opened.resolve()
    })
    await a.host.dial(b.host.addresses()[0]!)
    const channel = await a.host.open(b.host.peer, '/test/thrift')
    channel.onBytes = () => {}
    const one = async (): Promise<void> => {
      const next = new Promise<void>((resolve) => {
        arrived = resolve
      })
      channel.write(new Uint8Array(100))
      await next
    }
    await one()
    await opened.promise
    // Wait for identify and the first window update to finish.
    let writes = 0
    const prototype = Socket.prototype as unknown as { _writeGeneric(...parameters: unknown[]): unknown }
    const original = prototype._writeGeneric
    prototype._writeGeneric = function (...parameters) {
      writes++
      return original.apply(this, parameters)
    }
    try {
      let least = Number.POSITIVE_INFINITY
      for (let round = 0; round < 20; round++) {
        const before = writes
        for (let i = 0; i < 10; i++) await one()
        least = Math.min(least, writes - before)
      }
      assert.equal(least, 10, 'in a round that nothing else disturbed, ten messages are ten writes')
    } finally {
      prototype._writeGeneric = original
    }
    assert.equal(received, 100 * 201)
  })
})
