import assert from 'node:assert/strict'
import { type Agent, createNode, type Node, type SendOptions } from '../../src/index.ts'
import { createMesh, type MeshOptions } from '../../src/testing/index.ts'
import { type Beam, startBeam } from '../kit/beam.ts'
import { authority, LOOPBACK } from '../kit/certificates.ts'
import { readRepositoryFile, rows } from '../kit/markdown.ts'
import { startPortMapper } from '../kit/port-mapper.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const SHOP = 'shop@127.0.0.1'
const COOKIE = 'a secret'
const LARGE = new Uint8Array(300_000).map((_, i) => i)

/** A row of the selection matrix: the message, and the expected choices for each kind of receiver. */
interface Scenario {
  data?: unknown
  options?: SendOptions
  between?: Partial<MeshOptions>
}

const NEAR: MeshOptions = { nodes: 2, latency: [0.2, 0.4], transports: ['tcp', 'quic'], datagrams: true }
const SCENARIOS: Record<string, Scenario> = {
  'Local cluster': {},
  'Large cluster': { between: { nodes: Array.from({ length: 8 }, () => ({ limits: { fullMesh: 3 } })) } },
  'Cross-DC': { between: { nodes: [{ region: 'eu' }, { region: 'us' }], latency: [40, 41] } },
  'Mobile/Edge': { between: { latency: [5, 6], loss: 0.08 } },
  'Real-time': { options: { latency: 'realtime', delivery: 'at-most-once' }, between: { latency: [5, 6] } },
  'Bulk Transfer': { data: LARGE, between: { latency: [40, 41] } }
}
const TABLE = rows(readRepositoryFile('docs/networking.md'), /^\*[^*]+\*$/)
const transportIn = (cell: string | undefined): string | undefined => cell?.match(/^`(\w+)`/)?.[1]

needs('erl', 'epmd', 'openssl').describe('the selection matrix [slow]', () => {
  let mapper: Awaited<ReturnType<typeof startPortMapper>>
  let shop: Beam
  let abroad: Node
  let node: Node
  let sender: Agent
  const received: unknown[] = []

  before(async () => {
    mapper = await startPortMapper()
    shop = await startBeam(['-name', SHOP, '-setcookie', COOKIE], mapper.env)
    await shop.run(`Loop = fun Loop(Kept) -> receive
        {'$gen_call', From, last} -> gen_server:reply(From, Kept), Loop(none);
        Message -> Loop(Message)
      end end, register(till, spawn(fun() -> Loop(none) end))`)
    const trust = await authority()
    const http2 = { listen: '127.0.0.1:0', mutual: true, ca: trust.ca }
    abroad = await createNode({
      transports: { http2: { ...http2, ...(await trust.issue(`DNS:abroad.example,${LOOPBACK}`)) } }
    })
    await abroad.agent('clerk', { receive: ({ data }) => void received.push(data) })
    const own = await trust.issue(`DNS:here.example,${LOOPBACK}`)
    const erlang = {
      name: 'here@127.0.0.1',
      cookie: COOKIE,
      epmdPort: mapper.port,
      peers: { [SHOP]: { agents: ['till'] } }
    }
    node = await createNode({
      transports: { erlang, http2: { ...http2, ...own, peers: { [abroad.endpoints[0]!]: {} } } }
    })
    sender = await node.agent('sender')
    await until('agents outside', () => ['till', 'clerk'].every((name) => node.agents(name).length === 1))
  })
  after(async () => {
    await Promise.all([node?.stop(), abroad?.stop(), shop?.kill()])
    await mapper?.[Symbol.asyncDispose]()
  })

  it('has the expected rows', () => {
    assert.deepEqual(
      TABLE.map(([name]) => name!.replaceAll('*', '')),
      Object.keys(SCENARIOS)
    )
  })

  for (const [i, [name, { data = 'hello', options = {}, between }]] of Object.entries(SCENARIOS).entries()) {
    const [, within, beam, foreign] = TABLE[i]!.map(transportIn)
    const question = { data, qos: { latency: options.latency } }

    it(`${name}, to a node of the mesh: ${within}`, async () => {
      await using mesh = await createMesh({ ...NEAR, ...between })
      const [near] = mesh.nodes
      const far = mesh.nodes.at(-1)!
      let last: unknown
      await far.agent('worker', { receive: (message) => void (last = message.data) })
      const agent = await near!.agent('sender')
      for (let at = 0; at < 30_000; at += 500) {
        await agent.send('worker', at, { latency: 'realtime' })
        await agent.send('worker', at)
        await mesh.advance(500)
      }
      const { transport } = await agent.send('worker', data, options)
      await mesh.advance(2_000)
      assert.deepEqual([transport, last], [within, data])
      assert.equal(near!.explain(question, 'worker').transport.chosen, within)
      assert.equal(near!.overlay.type, name === 'Large cluster' ? 'hyparview' : 'full-mesh')
    })

    it(`${name}, to a BEAM node: ${beam}`, async () => {
      assert.equal(node.explain(question, 'till').transport.chosen, beam)
      assert.equal((await sender.send('till', data, options)).transport, beam)
      let kept: unknown
      await until(
        'the message',
        async () => (kept = await shop.run('gen_server:call(till, last)')) instanceof Uint8Array
      )
      assert.ok(Buffer.from(data as string).equals(kept as Uint8Array))
    })

    it(`${name}, to a foreign agent: ${foreign}`, async () => {
      assert.equal(node.explain(question, 'clerk').transport.chosen, foreign)
      received.length = 0
      assert.equal((await sender.send('clerk', data, options)).transport, foreign)
      await until('the message', () => received.length > 0)
      assert.deepEqual(received, [data])
    })
  }
})
