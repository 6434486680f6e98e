import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { promisify } from 'node:util'
import type { Connection, StreamMuxer } from '@libp2p/interface'
import { createNode } from '../../src/index.ts'
import type { Implementation } from '../../src/network/connection-layers.ts'
import type { Libp2pNetwork } from '../../src/network/network.ts'
import { makeSwarmKey } from '../../src/network/private-network.ts'
import { LIBRARY } from '../kit/entry-points.ts'
import { connect, LOOPBACK, Loopback, record, until } from './loopback.ts'

const privateNetwork = makeSwarmKey()
const muxerOf = (connection: Connection): StreamMuxer => (connection as unknown as { muxer: StreamMuxer }).muxer

describe('the built-in and the stock Noise and Yamux', function () {
  this.timeout(120_000)
  const loopback = new Loopback()
  afterEach(() => loopback.stop())
  const start = (implementation: Implementation, listen = LOOPBACK): Promise<Libp2pNetwork> =>
    loopback.start(listen, { channelReadBytes: 2 ** 20 }, { implementation, privateNetwork })

  for (const [one, other] of [
    ['built-in', 'stock'],
    ['stock', 'built-in']
  ] as const) {
    it(`let a paused ${other} reader slow a ${one} writer, in a private network`, async () => {
      const [near, far] = await connect(await start(one), await start(other), '/test')
      const data = randomBytes(4 * 2 ** 20)
      far.channel.pause()
      assert.equal(near.channel.write(data), false)
      // A round trip on the same connection, behind all that the window allowed.
      far.channel.write(Uint8Array.of(1))
      await until(() => near.bytes === 1)
      assert.deepEqual([far.bytes, near.drains], [0, 0])
      far.channel.resume()
      await until(() => far.bytes === data.length && near.drains === 1)
      assert.ok(data.equals(Buffer.concat(far.pieces)))
    })

    it(`connect both kinds through a ${one} relay, in a private network [slow]`, async () => {
      const [relay, a, b] = [await start(one), await start(one, []), await start(other, [])]
      for (const node of [a, b]) await node.host.dial(relay.host.addresses()[0]!)
      await until(() => b.host.addresses().length > 0)
      b.host.handle('/echo', (channel) => {
        channel.onBytes = (bytes) => void channel.write(bytes)
      })
      a.host.learn(b.host.peer, b.host.addresses())
      const seen = record(await a.host.open(b.host.peer, '/echo'))
      const data = randomBytes(2 ** 21)
      seen.channel.write(data)
      await until(() => seen.bytes === data.length)
      assert.equal(seen.channel.transport, 'relay')
      assert.ok(data.equals(Buffer.concat(seen.pieces)))
    })

    it(`close the connection when a ${one} session ends, and dial again`, async () => {
      const [a, b] = [await start(one), await start(other)]
      for (const end of [
        (muxer: StreamMuxer) => muxer.close(),
        (muxer: StreamMuxer) => muxer.abort(new Error('Test'))
      ]) {
        const connection = await a.libp2p.dial(b.multiaddrs())
        assert.equal(muxerOf(connection).status, 'open')
        await end(muxerOf(connection))
        assert.notEqual(connection.status, 'open')
      }
    })

    it(`keep the ACK backlog of a ${one} dialler at 256 streams`, async () => {
      const [a, b] = [await start(one), await start(other)]
      await b.libp2p.handle('/many', () => {}, { maxInboundStreams: 300 })
      const connection = await a.libp2p.dial(b.multiaddrs())
      const options = { maxOutboundStreams: 300, signal: AbortSignal.timeout(100_000) }
      const before = connection.streams.length
      const opening = Array.from({ length: 300 }, () =>
        connection.newStream('/many', { ...options, signal: AbortSignal.any([options.signal]) })
      )
      // Only microtasks run, so no acknowledgement can have arrived.
      for (let i = 0; i < 20; i++) await null
      assert.ok(connection.streams.length - before <= 256)
      assert.equal((await Promise.all(opening)).length, 300)
    })
  }

  it('fall back to @libp2p/pnet without the native cipher, and still reach other nodes [slow]', async () => {
    await using node = await createNode({ privateNetwork })
    await node.agent('echo', { handle: { say: ({ data }) => data } })
    const program = `
      process.dlopen = () => { throw new Error('no native code') }
      const { createNode } = await import('${LIBRARY}')
      const node = await createNode(${JSON.stringify({ privateNetwork, bootstrap: node.multiaddrs.map(String) })})
      await node.ready()
      const data = Buffer.alloc(300_001, 'abc')
      const reply = await (await node.agent('caller')).request('echo', data, { type: 'say', timeout: 60_000 })
      console.log(data.equals(reply.data))
      await node.stop()`
    const { stdout, stderr } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program])
    assert.equal(stdout, 'true\n')
    assert.match(stderr, /privateNetwork uses a slower cipher/)
  })
})
