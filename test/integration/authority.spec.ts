import assert from 'node:assert/strict'
import { rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Agent, createNode, type Node } from '../../src/index.ts'
import { startBeam } from '../kit/beam.ts'
import { authority } from '../kit/certificates.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { Client, EVENT, http2Node } from '../kit/http2-node.ts'
import { meshOf } from '../kit/mesh.ts'
import { startPortMapper } from '../kit/port-mapper.ts'
import { needs } from '../kit/programs.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const FORBIDDEN = { code: 'ERR_FORBIDDEN' }
const SHOP = 'shop@127.0.0.1'
const TOKEN = 'a-token-of-sixteen-letters'

const allow = (action: 'request' | 'send' | 'publish' | 'subscribe' | 'host' | 'pipeline', from: string, to: string) =>
  ({ effect: 'allow', action, from, to }) as const

describe('authorization over libp2p', () => {
  it('covers messages, requests, streams and datagrams, and reports denials [fast]', async () => {
    const transports = { datagram: { listen: '127.0.0.1:0' } }
    await using mesh = await meshOf({ transports }, { transports })
    const [bank, shop] = mesh.nodes
    const peer = shop.peerId.toString()
    bank.authority.use([
      ...[allow('host', peer, 'planner'), allow('request', 'planner', 'ledger'), allow('send', 'planner', 'ledger')],
      { effect: 'deny', action: 'request', from: '*', to: 'ledger', type: 'close.*' }
    ])
    const heard: unknown[] = []
    await bank.agent('ledger', {
      handle: {
        read: ({ data }) => data,
        'close.now': () => 'closed',
        each: function* () {
          yield 1
        }
      },
      receive: ({ data }) => void heard.push(data)
    })
    const events = record(bank.events())
    const [planner, other] = await Promise.all([shop.agent('planner'), shop.agent('other')])
    const realtime = { latency: 'realtime', priority: 'critical' } as const
    assert.equal((await planner.request('ledger', 1, { type: 'read' })).data, 1)
    assert.equal((await planner.send('ledger', 1)).status, 'delivered')
    await until('datagrams', async () => (await planner.send('ledger', 1, realtime)).transport === 'datagram')
    assert.equal((await planner.request('ledger', 2, { type: 'read', ...realtime })).data, 2)
    for (const options of [{}, realtime]) {
      await assert.rejects(other.request('ledger', 1, { type: 'read', ...options }), FORBIDDEN)
      await assert.rejects(other.send('ledger', 'no', options), FORBIDDEN)
      await assert.rejects(planner.request('ledger', 1, { type: 'close.now', ...options }), FORBIDDEN)
    }
    await assert.rejects(async () => {
      for await (const _ of other.stream('ledger', 1, { type: 'each' }));
    }, FORBIDDEN)
    await other.send('ledger', 'no', { delivery: 'at-most-once' })
    const { rule } = await events
      .first((event) => event.kind === 'forbidden' && event.type === 'close.now')
      .then((event) => event as Extract<typeof event, { kind: 'forbidden' }>)
    assert.equal(rule?.effect, 'deny')
    await events.first((event) => event.kind === 'forbidden' && event.from === 'other' && event.rule === undefined)
    assert.ok(!heard.includes('no'))
  })

  it('covers feeding a pipeline and calling its stages', async () => {
    await using mesh = await meshOf({}, {}, {})
    const [works, boss, stranger] = mesh.nodes
    const ids = mesh.nodes.map((node) => node.peerId.toString())
    await works.agent('parser', { handle: { parse: ({ data }) => data + 1, secret: () => 'secret' } })
    await using _ = await boss.pipeline('ingest', { stages: [{ name: 'parse', agent: 'parser' }] })
    const rules = [...[ids[0]!, ids[1]!].map((peer) => allow('host', peer, '*'))]
    boss.authority.use([...rules, allow('pipeline', ids[0]!, 'ingest')])
    works.authority.use([...rules, allow('pipeline', ids[1]!, 'parser')])
    assert.equal(await works.pipelines.get('ingest').send(1), 2)
    await assert.rejects(stranger.pipelines.get('ingest').send(1), FORBIDDEN)
    await assert.rejects((await boss.agent('any')).request('parser', 1, { type: 'secret' }), FORBIDDEN)
  })

  needs('openssl').it('identifies HTTP/2 clients by token or certificate', async () => {
    const rules = [allow('request', 'shop', 'ledger'), allow('request', 'billing.example', 'ledger')]
    const more = [allow('publish', 'shop', 'orders.>'), allow('subscribe', 'shop', 'orders.>')]
    const callers = await authority()
    const { node, url, trust } = await http2Node(
      { ca: callers.ca, tokens: { shop: TOKEN, thief: `${TOKEN}!` } },
      { authority: [...rules, ...more] }
    )
    await using _ = node
    await node.agent('ledger', { handle: { '*': ({ data }) => data } })
    const bearer = (token: string) => ({
      authorization: `Bearer ${token}`,
      ...EVENT,
      'content-type': 'application/json'
    })
    using client = new Client(url, trust.ca)
    assert.equal((await client.post('/agents/ledger/requests', bearer(TOKEN), '1')).body, '1')
    const refused = await client.post('/agents/ledger/requests', bearer(`${TOKEN}!`), '1')
    assert.equal(refused.status, 403)
    assert.doesNotMatch(refused.body, /allow|rule/)
    for (const [name, status] of [
      ['billing', 200],
      ['thief', 403]
    ] as const) {
      using certified = new Client(url, trust.ca, await callers.issue(`DNS:${name}.example`))
      const headers = { ...EVENT, 'content-type': 'application/json' }
      assert.equal((await certified.post('/agents/ledger/requests', headers, '1')).status, status)
    }
    assert.equal((await client.post('/topics/orders.new', bearer(TOKEN), '1')).status, 202)
    assert.equal((await client.post('/topics/payments', bearer(TOKEN), '1')).status, 403)
    const { authorization } = bearer(TOKEN)
    assert.equal((await client.get('/topics/payments', { authorization, accept: 'text/event-stream' })).status, 403)
    // External callers do not inherit the node's own permissions.
    node.authority.use([...rules, allow('request', node.peerId.toString(), 'ledger')])
    assert.equal((await client.post('/agents/ledger/requests', bearer(`${TOKEN}!`), '1')).status, 403)
  })

  needs('erl', 'epmd').it('identifies Erlang nodes by name and resolves only their permitted processes', async () => {
    const cookie = 'a secret'
    await using mapper = await startPortMapper()
    await using beam = await startBeam(['-name', SHOP, '-setcookie', cookie], mapper.env)
    const peers = { [SHOP]: { agents: ['stock'] } }
    const erlang = { name: 'phoenix@127.0.0.1', cookie, epmdPort: mapper.port, peers }
    await using node = await createNode({ transports: { erlang }, authority: [allow('request', SHOP, 'ledger')] })
    await node.agent('ledger', { handle: { '*': ({ data }) => data } })
    await node.agent('vault', { handle: { '*': ({ data }) => data } })
    const call = (name: string) => beam.run(`catch gen_server:call({${name}, 'phoenix@127.0.0.1'}, 7)`)
    await until('the ledger', async () => (await call('ledger')) === 7)
    assert.notEqual(await call('vault'), 7)
    assert.deepEqual(node.agents('stock'), [])
    node.authority.use([allow('host', SHOP, 'stock')])
    await until('the process', () => node.agents('stock').length === 1)
    assert.notEqual(await call('ledger'), 7)
  })

  it('reloads a changed rules file and keeps the old rules if it is invalid', async () => {
    await using folder = await temporaryFolder()
    const file = join(folder.path, 'authority.yaml')
    const write = async (text: string): Promise<void> => {
      await writeFile(`${file}.new`, text)
      await rename(`${file}.new`, file)
    }
    await write('- { effect: allow, action: request, from: planner, to: ledger }')
    await using node: Node = await createNode({ authority: file })
    const events = record(node.events())
    await node.agent('ledger', { handle: { '*': ({ data }) => data } })
    const [planner, other] = await Promise.all([node.agent('planner'), node.agent('other')])
    const ask = async (agent: Agent): Promise<unknown> => (await agent.request('ledger', 1, { type: 'a' })).data
    assert.equal(await ask(planner), 1)
    await assert.rejects(ask(other), FORBIDDEN)
    await write('- { effect: allow, action: request, from: planner, to: }')
    const broken = await events.first((event) => event.kind === 'authority-unreadable')
    assert.match((broken as { message: string }).message, /authority\.yaml, line 1: \[0\]\.to must be/)
    assert.equal(await ask(planner), 1)
    await write('- { effect: allow, action: request, from: other, to: ledger }')
    await events.first((event) => event.kind === 'authority-changed')
    assert.equal(await ask(other), 1)
    await assert.rejects(ask(planner), FORBIDDEN)
    await assert.rejects(createNode({ authority: `${file}.none` }), { code: 'ERR_CONFIG' })
  })
})
