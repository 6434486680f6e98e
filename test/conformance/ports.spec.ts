import assert from 'node:assert/strict'
import { MeshError } from '../../protocols/errors.ts'
import type { Host, Network } from '../../src/base/ports.ts'
import { type ChannelEnd, listen, text } from '../testing/hosts.ts'
import { type Backend, backends, limitedBackends } from './backends.ts'

for (const [name, lay] of Object.entries(backends)) {
  describe(`the network's ports on ${name}`, () => {
    let fixture: Backend
    let a: Host
    let b: Host
    let accepted: ChannelEnd[]

    beforeEach(async () => {
      fixture = await lay(2)
      ;[a, b] = fixture.networks.map(({ host }) => host) as [Host, Host]
      accepted = []
      b.handle('/test', (channel) => accepted.push(listen(channel)))
    })
    afterEach(() => fixture.stop())

    async function pair(): Promise<[near: ChannelEnd, far: ChannelEnd]> {
      const near = listen(await fixture.run(a.open(b.peer, '/test')))
      near.channel.write(text('.'))
      await fixture.until(() => accepted[0]?.text() === '.')
      accepted[0]!.chunks.length = 0
      return [near, accepted[0]!]
    }

    it('connects on the first open and notifies each side once', async () => {
      const seen: string[] = []
      a.onConnect = (peer) => seen.push(`a: ${peer === b.peer}`)
      b.onConnect = (peer) => seen.push(`b: ${peer === a.peer}`)
      await pair()
      await fixture.until(() => seen.length >= 2)
      assert.deepEqual(seen.sort(), ['a: true', 'b: true'])
      assert.deepEqual([a.connected(), b.connected()], [[b.peer], [a.peer]])
    })

    it("dials an address and returns the peer's id", async () => {
      assert.equal(await fixture.run(a.dial(b.addresses()[0]!)), b.peer)
    })

    it('carries bytes both ways, in order and whole', async () => {
      const [near, far] = await pair()
      const sent = Array.from({ length: 200 }, (_, i) => new Uint8Array(1 + ((i * 37) % 5_000)).fill(i))
      for (const bytes of sent) near.channel.write(bytes.slice())
      far.channel.write(text('hello'))
      const total = Buffer.concat(sent)
      await fixture.until(() => Buffer.concat(far.chunks).length === total.length && near.text() === 'hello')
      assert.deepEqual(Buffer.concat(far.chunks), total)
    })

    it('blocks a writer while its reader is paused and notifies it on resume', async () => {
      const [near, far] = await pair()
      far.channel.pause()
      let written = 0
      for (let i = 0; i < 200; i++) {
        written += 64 * 1_024
        if (!near.channel.write(new Uint8Array(64 * 1_024))) break
      }
      await fixture.quiet()
      const before = Buffer.concat(far.chunks).length
      assert.ok(before < written, `${before} of ${written} bytes reached a paused owner`)
      far.channel.resume()
      await fixture.until(() => near.drains > 0 && Buffer.concat(far.chunks).length === written)
      assert.equal(near.channel.write(text('again')), true)
    })

    it('flushes before closing and notifies both sides once', async () => {
      const [near, far] = await pair()
      near.channel.write(text('last words'))
      await fixture.run(near.channel.close())
      await fixture.until(() => far.closes.length > 0 && near.closes.length > 0)
      near.channel.abort(new Error('too late'))
      await fixture.quiet()
      assert.deepEqual([far.text(), far.closes, near.closes], ['last words', ['good order'], ['good order']])
      assert.equal(near.channel.write(text('too late')), true)
    })

    it('resets immediately on abort', async () => {
      const [near, far] = await pair()
      near.channel.abort(new MeshError('ERR_PROTOCOL', 'enough'))
      assert.deepEqual(near.closes, ['ERR_PROTOCOL'])
      await fixture.until(() => far.closes.length > 0)
      assert.deepEqual(far.closes, ['ERR_LINK_CLOSED'])
    })

    it('ends channels when the peer hangs up', async () => {
      const [near, far] = await pair()
      const gone: string[] = []
      a.onDisconnect = (peer) => gone.push(peer)
      await fixture.run(b.hangUp(a.peer))
      await fixture.until(() => near.closes.length > 0 && far.closes.length > 0 && gone.length > 0)
      assert.deepEqual([gone, a.connected()], [[b.peer], []])
    })

    it('reports why a channel cannot be opened', async () => {
      await assert.rejects(fixture.run(a.open(b.peer, '/unknown')), { code: 'ERR_UNSUPPORTED' })
      const stranger = '12D3KooWRawPbxPtP1eZaJpumGnyWX2DcUyd3RQnydr3eAto4Az7'
      const aborted = AbortSignal.abort()
      await assert.rejects(fixture.run(a.open(b.peer, '/test', { signal: aborted })), { code: 'ERR_ABORTED' })
      await assert.rejects(fixture.run(a.dial(stranger)), { code: 'ERR_PEER_UNREACHABLE' })
      await fixture.run(b.stop())
      await fixture.quiet()
      await assert.rejects(fixture.run(a.open(b.peer, '/test')), { code: 'ERR_PEER_UNREACHABLE' })
      await assert.rejects(fixture.run(b.open(a.peer, '/test')), { code: 'ERR_STOPPED' })
      assert.deepEqual(b.addresses(), [])
    })

    it('verifies only data that the peer has signed', async () => {
      const signature = await a.sign(text('mine'))
      assert.equal(await b.verify(a.peer, text('mine'), signature), true)
      assert.equal(await b.verify(a.peer, text('yours'), signature), false)
      assert.equal(await b.verify('nobody', text('mine'), signature), false)
    })

    it('broadcasts to connected hosts that have joined, and not to the publisher', async () => {
      const [one, two] = fixture.networks.map(({ broadcast }) => broadcast)
      const heard: string[] = []
      one!.onMessage = (channel) => {
        heard.push(`a ${channel}`)
        return 'genuine'
      }
      two!.onMessage = (channel, bytes) => {
        heard.push(`b ${channel} ${bytes.length}`)
        return 'genuine'
      }
      one!.join('news')
      two!.join('news')
      await fixture.run(a.dial(b.peer))
      await fixture.until(() => one!.subscribers('news').length > 0)
      assert.deepEqual(one!.subscribers('news'), [b.peer])
      // A newly connected peer may not have a broadcast stream yet, so early broadcasts can be lost.
      for (let published = 1; heard.length === 0; published++) {
        await fixture.run(one!.publish('news', new Uint8Array(32).fill(published)))
        await fixture.quiet()
      }
      assert.deepEqual(new Set(heard), new Set(['b news 32']))
    })

    it('finds providers and valid values in the DHT', async () => {
      const [one, two] = fixture.networks.map(({ routing }) => routing)
      for (const table of [one!, two!]) {
        table.validate('/phoenix-test/', async (_, value) => value[0] === 1)
        table.select('/phoenix-test/', () => 0)
      }
      await fixture.run(a.dial(b.peer))
      await fixture.eventually(() => one!.provide('/phoenix-test/key'))
      // The receiving peer may not have stored the record yet.
      await fixture.eventually(async () => {
        const found: string[] = []
        for await (const peer of two!.findProviders('/phoenix-test/key')) found.push(peer)
        assert.deepEqual(found, [a.peer])
      })
      assert.equal(await fixture.run(one!.put('/phoenix-test/key', Uint8Array.of(1, 2))), 1)
      assert.deepEqual(await fixture.run(two!.get('/phoenix-test/key')), Uint8Array.of(1, 2))
    })
  })
}

for (const [name, lay] of Object.entries(limitedBackends)) {
  describe(`the broadcast on ${name}`, () => {
    let fixture: Backend
    beforeEach(async () => {
      fixture = await lay(2)
    })
    afterEach(() => fixture.stop())

    it('loses its queue when its host stops, although every publish() has resolved', async () => {
      const [a, b] = fixture.networks as [Network, Network]
      let heard = 0
      b.broadcast.onMessage = () => {
        heard++
        return 'genuine'
      }
      for (const { broadcast } of [a, b]) broadcast.join('news')
      await fixture.run(a.host.dial(b.host.peer))
      for (let published = 1; heard === 0; published++) {
        await fixture.run(a.broadcast.publish('news', new Uint8Array(32).fill(published)))
        await fixture.quiet()
      }
      heard = 0
      await Promise.all(
        Array.from({ length: 200 }, (_, i) => a.broadcast.publish('news', new Uint8Array(60_000).fill(i)))
      )
      await fixture.run(a.host.stop())
      await fixture.until(() => b.host.connected().length === 0)
      await fixture.quiet()
      assert.ok(heard < 100, `${heard} of 200 messages arrived`)
    })
  })
}
