import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import type { Libp2pNetwork } from '../../src/network/network.ts'
import { LOOPBACK, Loopback, until } from './loopback.ts'
import { type Router, routerTo } from './router.ts'

// A silent address here outlasts the test, so a dial that waits for one fails.
describe('dialling a peer', () => {
  const loopback = new Loopback()
  let stack: DisposableStack
  beforeEach(() => {
    stack = new DisposableStack()
  })
  afterEach(async () => {
    await loopback.stop()
    stack.dispose()
  })

  const addressOf = ({ host }: Libp2pNetwork) => host.addresses()[0]!
  const addressesOf = (all: Router[]) => all.map(({ address }) => address)
  const bare = (address: string) => address.split('/p2p/')[0]!
  const circuitsOf = ({ host }: Libp2pNetwork) => host.addresses().filter((one) => one.includes('/p2p-circuit'))
  const transports = (a: Libp2pNetwork, b: Libp2pNetwork) => a.host.connections(b.host.peer).map((c) => c.transport)
  const accepted = (all: Router[]) => all.reduce((sum, router) => sum + router.accepted, 0)
  const routers = (count: number, target: string, state: Partial<Router> = {}) =>
    Promise.all(Array.from({ length: count }, async () => Object.assign(stack.use(await routerTo(target)), state)))
  const silent = (count: number, target = LOOPBACK[0]!) => routers(count, target, { isDown: true })
  const client = () => loopback.start([], { relays: 0 })

  /** A node that announces only the given routers, and has a reservation at each relay. */
  async function hidden(relays: string[], announced: Router[] = []): Promise<Libp2pNetwork> {
    const node = await loopback.start([], {}, { announce: addressesOf(announced).map(bare) })
    for (const relay of relays) {
      const peer = await node.host.dial(relay)
      await until(() => circuitsOf(node).some((address) => address.includes(peer)))
    }
    return node
  }

  it('finds the last of 41 addresses, and closes the other sockets [slow]', async () => {
    const [a, b] = [await client(), await loopback.start()]
    const dead = await silent(40, addressOf(b))
    assert.equal(await a.host.dial([...addressesOf(dead), addressOf(b)]), b.host.peer)
    await until(() => dead.every(({ hanging }) => hanging === 0))
    assert.ok(dead.every((router) => router.accepted <= 1))
  })

  it('reports the failure of each address in a list', async () => {
    const [a, other, { peer }] = [await loopback.start(), await loopback.start(), await loadIdentity()]
    const list = [a, other].map((node) => `${bare(addressOf(node))}/p2p/${peer}`)
    await assert.rejects(a.host.dial(list), { code: 'ERR_PEER_UNREACHABLE', message: /itself.*different peer ID/ })
    for (const bad of [[], [list[0]!, addressOf(other)]]) await assert.rejects(a.host.dial(bad), { code: 'ERR_CONFIG' })
  })

  it('passes addresses at which this node, another node or a stalling server answers [slow]', async () => {
    const [a, b, other] = [await loopback.start(), await loopback.start(), await loopback.start()]
    const server = createServer((socket) =>
      socket
        .on('error', () => {})
        .resume()
        .write('S')
    ).listen(0, '127.0.0.1')
    stack.defer(() => server.close())
    await once(server, 'listening')
    const stalling = `/ip4/127.0.0.1/tcp/${(server.address() as AddressInfo).port}`
    a.host.learn(b.host.peer, [stalling, ...[a, other, b].map(addressOf).map(bare)])
    await a.host.dial(b.host.peer)
    assert.deepEqual([a.host.connected(), other.host.connected()], [[b.host.peer], []])
  })

  it("shares one connection between callers and libp2p's services, however slow admission is [slow]", async () => {
    const [a, b] = [await client(), await loopback.start()]
    a.admission!.require(() => undefined)
    b.libp2p.use(async (stream, connection, next) => {
      await sleep(2_500)
      next(stream, connection)
    })
    const addresses = addressesOf([...(await silent(1, addressOf(b))), ...(await routers(6, addressOf(b)))])
    let opened = 0
    b.libp2p.addEventListener('connection:open', () => opened++)
    a.host.learn(b.host.peer, addresses)
    await Promise.all([a.libp2p.dial(b.peerId), a.host.dial(b.host.peer), a.host.dial(addresses)])
    assert.equal(opened, 1)
  })

  it("races the addresses for libp2p's services too", async () => {
    const [a, b] = [await client(), await loopback.start()]
    a.host.learn(b.host.peer, [...addressesOf(await silent(2, addressOf(b))), addressOf(b)])
    assert.equal((await a.libp2p.dial(b.peerId)).status, 'open')
  })

  it('ends a dial when the host stops', async () => {
    const [a, b] = [await client(), await loopback.start()]
    const dead = await silent(1, addressOf(b))
    const failed = assert.rejects(a.host.dial(addressesOf(dead)), { code: 'ERR_PEER_UNREACHABLE' })
    await until(() => dead[0]!.hanging === 1)
    await Promise.all([a.host.stop(), failed])
    await until(() => dead[0]!.hanging === 0)
  })

  it('finds a working relay address among the first four of a peer with many [slow]', async () => {
    const announce = addressesOf(await silent(6))
    const listenOf = ({ libp2p, host }: Libp2pNetwork) =>
      `${Reflect.get(libp2p, 'components').transportManager.getAddrs()[0]}/p2p/${host.peer}`
    const start = async () => (await routers(1, listenOf(await loopback.start(LOOPBACK, {}, { announce }))))[0]!
    const relays = [await start(), await start()]
    const b = await hidden(addressesOf(relays), await silent(30))
    for (const dead of relays) {
      for (const relay of relays) relay.isDown = relay === dead
      const a = await client()
      a.host.learn(b.host.peer, b.host.addresses().slice(0, 4))
      await a.host.dial(b.host.peer)
      assert.equal(a.host.transportTo(b.host.peer), 'relay')
    }
  })

  it('uses its open connection to a relay, whichever address the peer names [slow]', async () => {
    const relay = await loopback.start([...LOOPBACK, '/ip4/127.0.0.1/tcp/0/ws'])
    const [a, b] = [await client(), await hidden([addressOf(relay)])]
    await a.host.dial(
      relay.host
        .addresses()
        .find((one) => one.includes('/ws'))!
        .replace('/ws', '/ws/http-path/mesh')
    )
    const [dead] = await silent(1, addressOf(relay))
    // The relayed addresses come last, behind more direct ones than are kept.
    a.host.learn(b.host.peer, [...addressesOf(await silent(20)), `${dead!.address}/p2p-circuit`])
    await a.host.dial(b.host.peer)
    assert.deepEqual([transports(a, b), transports(a, relay), dead!.accepted], [['relay'], ['ws'], 0])
  })

  it('uses a relay that was itself relayed at first', async () => {
    const [first, a] = [await loopback.start(), await client()]
    const second = await loopback.start(LOOPBACK, {}, { nat: true })
    await second.host.dial(addressOf(first))
    await until(() => circuitsOf(second).length > 0)
    const b = await hidden([addressOf(second)])
    await a.host.dial(circuitsOf(second)[0]!)
    await a.host.dial(addressOf(second))
    assert.equal(await a.host.dial(`${addressOf(second)}/p2p-circuit/p2p/${b.host.peer}`), b.host.peer)
  })

  it('tries a bounded number of addresses of a peer that stays relayed [slow]', async () => {
    const dead = await silent(50)
    const [a, b] = [await client(), await hidden([addressOf(await loopback.start())], dead)]
    await a.host.dial(circuitsOf(b)[0]!)
    await until(() => accepted(dead) >= 64)
    assert.equal(dead.filter((router) => router.accepted > 0).length, 32)
    await a.host.hangUp(b.host.peer)
    await until(() => dead.every(({ hanging }) => hanging === 0))
  })
})
