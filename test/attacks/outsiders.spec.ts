import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { LOCAL_FLAGS } from '../../protocols/distributed-erlang/constants.ts'
import { Handshake } from '../../src/gateways/erlang/core/handshake.ts'
import { performHandshake } from '../../src/gateways/erlang/handshake.ts'
import { createNode, type Node } from '../../src/index.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { Client, http2Node, over } from '../kit/http2-node.ts'
import { startPortMapper } from '../kit/port-mapper.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const ATTACKER = '127.0.0.9'
const MAX = 8

needs('epmd', 'openssl').describe('attack: connections to gateways', () => {
  let mapper: Awaited<ReturnType<typeof startPortMapper>>
  let node: Node
  let url: string
  let ca: string
  let honest: Node
  let sockets: Socket[] = []

  const knock = (port: number, count: number): Socket[] => {
    const opened = Array.from({ length: count }, () => connect({ host: '127.0.0.1', port, localAddress: ATTACKER }))
    for (const socket of opened) socket.on('error', () => {}).resume()
    sockets.push(...opened)
    return opened
  }

  before(async () => {
    mapper = await startPortMapper()
    const erlang = { name: 'phoenix@127.0.0.1', cookie: 'secret', epmdPort: mapper.port }
    // Loopback has no bounds by default.
    const security = { connections: { unlimited: [], perSubnet: MAX } }
    // Allow fewer connections than the attacker opens.
    const served = await http2Node({ connections: 2 * MAX }, { security }, { erlang })
    ;({ node, url } = served)
    ca = served.trust.ca
    honest = await createNode({ transports: { http2: { peers: { [url]: { ca } } } } })
  })
  afterEach(() => {
    for (const socket of sockets) socket.destroy()
    sockets = []
  })
  after(async () => {
    await Promise.all([honest?.stop(), node?.stop()])
    await mapper?.[Symbol.asyncDispose]()
  })

  it('limits silent HTTP/2 connections per address, leaving room for others', async () => {
    const before = node.counters().connectionsRefused
    const flood = async (): Promise<void> => {
      const silent = knock(Number(new URL(url).port), 100)
      await until('the surplus to be refused', () => silent.filter(({ destroyed }) => !destroyed).length <= MAX)
      using newcomer = new Client(url, ca)
      assert.equal((await newcomer.get('/healthz')).status, 200)
    }
    await withHonestTraffic(honest, node, flood, url)
    assert.ok(node.counters().connectionsRefused >= before + 100 - MAX)
  })

  it('limits silent Erlang connections per address', async () => {
    const port = (await mapper.portOf('phoenix'))!
    const silent = knock(port, 50)
    await until('the surplus to be refused', () => silent.filter(({ destroyed }) => !destroyed).length <= MAX)
  })

  it('admits other Erlang nodes while one address is at its limit', async () => {
    const erlang = { name: 'busy@127.0.0.1', cookie: 'secret', epmdPort: mapper.port }
    await using _busy = await createNode({ transports: { erlang }, security: { connections: { unlimited: [] } } })
    const port = (await mapper.portOf('busy'))!
    const silent = knock(port, 300)
    await until('the surplus to be refused', () => silent.filter(({ destroyed }) => !destroyed).length <= 256)
    const handshake = new Handshake({
      self: { node: 'honest@127.0.0.1', flags: LOCAL_FLAGS, creation: 1 },
      dialled: erlang.name,
      challenge: 1,
      digest: (challenge) => createHash('md5').update(`secret${challenge}`).digest(),
      connectionState: () => ({ connected: false, dialling: true })
    })
    const socket = connect({ host: '127.0.0.1', port })
    sockets.push(socket)
    assert.equal((await performHandshake(socket, handshake)).peer.node, erlang.name)
  })

  it('closes and refuses connections from denied addresses', async () => {
    const port = Number(new URL(url).port)
    const [open] = knock(port, 1)
    await once(open!, 'connect')
    const ended = over(open!)
    node.gate.use({ ...node.gate.rules, deny: [ATTACKER] })
    await ended
    await Promise.all(knock(port, 3).map(over))
    await withHonestTraffic(honest, node, async () => {}, url)
  })
})
