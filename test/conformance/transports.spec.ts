import assert from 'node:assert/strict'
import type { Host } from '../../src/base/ports.ts'
import { type ChannelEnd, listen, text } from '../testing/hosts.ts'
import { type Backend, crossings } from './backends.ts'

for (const [name, lay] of Object.entries(crossings)) {
  describe(`two transports between two hosts on ${name}`, () => {
    let fixture: Backend
    let a: Host
    let b: Host
    let accepted: ChannelEnd[]

    beforeEach(async () => {
      fixture = await lay(2)
      ;[a, b] = fixture.networks.map(({ host }) => host) as [Host, Host]
      accepted = []
      b.handle('/test', (channel) => accepted.push(listen(channel)))
      await fixture.until(() => a.offers(b.peer).length > 0)
    })
    afterEach(() => fixture.stop())

    /** libp2p hosts dial each other spontaneously, sometimes simultaneously. */
    const transports = (host: Host, peer: string): string[] =>
      [...new Set(host.connections(peer).map(({ transport }) => transport))].sort()

    it("are derived from the peer's addresses, in order of preference", () => {
      assert.deepEqual(a.offers(b.peer), ['tcp', 'quic'])
      assert.deepEqual(a.offers('nobody'), [])
    })

    it('each keep their own connection once requested', async () => {
      const near: ChannelEnd[] = []
      for (const transport of [undefined, 'quic', 'tcp', 'quic'] as const) {
        near.push(listen(await fixture.run(a.open(b.peer, '/test', { transport }))))
      }
      await fixture.until(() => transports(b, a.peer).length === 2)
      await fixture.quiet()
      assert.deepEqual([transports(a, b.peer), transports(b, a.peer)], Array(2).fill(['quic', 'tcp']))
      assert.deepEqual([a.transportTo(b.peer), b.transportTo(a.peer)], ['tcp', 'tcp'])
      for (const [i, { channel }] of near.entries()) channel.write(text(String(i)))
      await fixture.until(() => accepted.length === 4 && accepted.every((ear) => ear.text() !== ''))
      assert.deepEqual(accepted.map((ear) => ear.text()).sort(), ['0', '1', '2', '3'])
    })

    it('close together with one notification when the peer disconnects', async () => {
      const gone: string[] = []
      a.onDisconnect = (peer) => gone.push(peer)
      const near = [
        listen(await fixture.run(a.open(b.peer, '/test', { transport: 'quic' }))),
        listen(await fixture.run(a.open(b.peer, '/test', { transport: 'tcp' })))
      ]
      await fixture.until(() => transports(b, a.peer).length === 2)
      await fixture.run(b.hangUp(a.peer))
      await fixture.until(() => near.every(({ closes }) => closes.length > 0) && gone.length > 0)
      assert.deepEqual(gone, [b.peer])
    })

    it('do not fall back when explicitly requested', async () => {
      await assert.rejects(fixture.run(a.open(b.peer, '/test', { transport: 'relay' })), {
        code: 'ERR_PEER_UNREACHABLE'
      })
      await fixture.run(a.open(b.peer, '/test', { transport: 'quic' }))
      assert.ok(transports(a, b.peer).includes('quic'))
    })
  })
}
