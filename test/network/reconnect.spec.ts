import assert from 'node:assert/strict'
import { createHook } from 'node:async_hooks'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { MeshError } from '../../protocols/errors.ts'
import { RESUME } from '../../protocols/resumption/constants.ts'
import { OPEN_GATE } from '../../src/network/core/options.ts'
import type { Libp2pNetwork } from '../../src/network/network.ts'
import { LOOPBACK, Loopback, record, until } from './loopback.ts'
import { routerTo } from './router.ts'

const QUIC = ['/ip4/127.0.0.1/udp/0/quic-v1']

describe('reconnecting to a peer', () => {
  const loopback = new Loopback()
  afterEach(() => loopback.stop())

  const addressOf = ({ host }: Libp2pNetwork) => host.addresses()[0]!
  const pair = async () => [await loopback.start([]), await loopback.start()] as const
  const cut = (a: Libp2pNetwork, b: Libp2pNetwork) => a.host.hangUp(b.host.peer, { isSilent: true })
  const reconnect = (a: Libp2pNetwork, b: Libp2pNetwork, ms = 30_000) =>
    a.host.reconnect(b.host.peer, AbortSignal.timeout(ms)).catch((error: MeshError) => error.code)

  async function meet(a: Libp2pNetwork, b: Libp2pNetwork, address = addressOf(b)): Promise<void> {
    await Promise.all([once(a.libp2p, 'peer:identify'), once(b.libp2p, 'peer:identify'), a.host.dial(address)])
  }

  async function stop(b: Libp2pNetwork, a: Libp2pNetwork): Promise<void> {
    await b.host.stop()
    await cut(a, b)
  }

  /** Only `a` can dial, and only through the router. `b` announces an address that stays silent. */
  async function routed(stack: DisposableStack) {
    const [a, b] = [await loopback.start([], { relays: 0 }), await loopback.start()]
    const [router, silent] = [stack.use(await routerTo(addressOf(b))), stack.use(await routerTo(addressOf(b)))]
    silent.isDown = true
    await meet(a, b, router.address)
    await a.libp2p.peerStore.patch(b.peerId, { multiaddrs: [] })
    a.host.learn(b.host.peer, [silent.address])
    return { a, b, router }
  }

  it('leaves no timer running when the host stops meanwhile', async () => {
    const [a, b] = await pair()
    const timers: { _destroyed?: boolean }[] = []
    const hook = createHook({ init: (_id, type, _trigger, timer) => void (type === 'Timeout' && timers.push(timer)) })
    const waiting = new AbortController()
    hook.enable()
    const outcome = a.host.reconnect(b.host.peer, waiting.signal)
    hook.disable()
    await a.host.stop()
    const ended = timers.map((timer) => timer._destroyed)
    waiting.abort()
    await assert.rejects(outcome, MeshError)
    assert.deepEqual(ended, [true])
  })

  for (const quic of [false, true]) {
    for (const direction of ['outbound', 'inbound']) {
      it(`connects while it runs, and is refused afterwards: ${direction} ${quic ? 'QUIC' : 'TCP'}`, async () => {
        const start = () => loopback.start(quic ? QUIC : LOOPBACK, {}, { quic })
        const [a, b] = [await start(), await start()]
        const [from, to] = direction === 'outbound' ? [a, b] : [b, a]
        await meet(from, to)
        await cut(from, to)
        const identified = Promise.all([a, b].map(({ libp2p }) => once(libp2p, 'peer:identify')))
        assert.equal(await reconnect(from, to), 'connected')
        await identified
        await stop(b, a)
        assert.equal(await reconnect(a, b), 'refused')
      })
    }
  }

  it('starts fresh attempts at an unannounced address while a bounded number hang', async () => {
    using stack = new DisposableStack()
    const { a, b, router } = await routed(stack)
    router.isDown = true
    await Promise.all([cut(a, b), cut(b, a)])
    const outcomes = Promise.all([reconnect(a, b), reconnect(b, a)])
    await until(() => router.accepted >= 6)
    await until(() => router.hanging <= 4)
    router.isDown = false
    assert.deepEqual(await outcomes, ['connected', 'connected'])
    await until(() => router.hanging === 0)
  })

  it('completes a handshake with a round trip of 600 ms', async () => {
    using stack = new DisposableStack()
    const { a, b, router } = await routed(stack)
    router.delay = 300
    await cut(a, b)
    assert.equal(await reconnect(a, b), 'connected')
  })

  it('takes no refusal from a proxy, nor from a loopback address that was announced through it', async () => {
    const [a, b] = await pair()
    {
      using router = await routerTo(addressOf(b))
      await meet(a, b, router.address)
    }
    await stop(b, a)
    assert.equal(await reconnect(a, b, 400), 'ERR_ABORTED')
  })

  it('dials its relay first, and takes no refusal from it', async () => {
    const relay = await loopback.start()
    const [a, b] = [await loopback.start([], { relays: 0 }), await loopback.start([])]
    for (const node of [a, b]) await meet(node, relay)
    await until(() => b.host.addresses().length > 0)
    await a.host.dial(addressOf(b))
    await Promise.all([cut(a, b), cut(a, relay)])
    assert.equal(await reconnect(a, b), 'connected')
    await stop(b, a)
    assert.equal(await reconnect(a, b, 400), 'ERR_ABORTED')
  })

  const FORBIDDEN: Record<string, (node: Libp2pNetwork, peer: string) => void> = {
    'a denied peer ID': ({ gate }, peer) => gate!.use({ ...OPEN_GATE, deny: [peer] }),
    'a denied address': ({ gate }) => gate!.use({ ...OPEN_GATE, deny: ['127.0.0.1'] }),
    'a revoked identity': ({ gate }) => Object.assign(gate!, { isRevoked: () => true }),
    'an expired certificate': ({ admission }, peer) => admission!.evict(peer, new MeshError('ERR_UNTRUSTED', 'expired'))
  }
  for (const [title, forbid] of Object.entries(FORBIDDEN)) {
    it(`is refused without a dial for ${title}`, async () => {
      const [a, b] = await pair()
      await meet(a, b)
      forbid(b, a.host.peer)
      await cut(b, a)
      assert.equal(await reconnect(b, a), 'refused')
    })
  }

  it("backs off when the peer's gate rejects each handshake", async () => {
    using stack = new DisposableStack()
    const { a, b, router } = await routed(stack)
    b.gate!.use({ ...OPEN_GATE, deny: [a.host.peer] })
    for (const signal = AbortSignal.timeout(1_000); !signal.aborted; await sleep(1)) {
      await a.host.reconnect(b.host.peer, signal).catch(() => {})
    }
    assert(router.accepted <= 5, `${router.accepted} connections`)
  })

  for (const cause of ['an outage', 'a change of the network']) {
    it(`replaces a connection that stays silent after ${cause}`, async () => {
      using stack = new DisposableStack()
      const { a, b, router } = await routed(stack)
      b.host.handle(RESUME, record)
      const seen = record(await a.host.open(b.host.peer, RESUME))
      router.forget({ silent: true })
      router.isDown = true
      if (cause === 'an outage') a.host.stalled(b.host.peer)
      else a.host.networkChanged()
      await until(() => router.accepted > 2)
      assert.deepEqual(seen.closes, [])
      router.isDown = false
      await until(() => seen.closes.length === 1)
      assert.equal(a.host.connections(b.host.peer).length, 1)
    })
  }

  it('keeps a connection that answers after a change of the network', async () => {
    const [a, b] = await pair()
    await meet(a, b)
    const [connection] = a.libp2p.getConnections()
    a.host.networkChanged()
    await sleep(700)
    assert.equal(connection!.status, 'open')
  })

  it('ends the channels of a silent peer at once', async () => {
    using stack = new DisposableStack()
    const { a, b, router } = await routed(stack)
    b.host.handle('/test', record)
    const seen = record(await a.host.open(b.host.peer, '/test'))
    router.forget({ silent: true })
    seen.channel.write(new Uint8Array(2 ** 22))
    void cut(a, b)
    assert.equal(seen.closes.length, 1)
  })
})
