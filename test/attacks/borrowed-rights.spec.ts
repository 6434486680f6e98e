import assert from 'node:assert/strict'
import { createNode, type Node } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { Client, EVENT, http2Node } from '../kit/http2-node.ts'
import { needs } from '../kit/programs.ts'
import { record } from '../kit/record.ts'

const TOKEN = 'a-token-of-sixteen-letters'

const allow = (action: 'host' | 'request' | 'send' | 'vote', from: string, to: string) =>
  ({ effect: 'allow', action, from, to }) as const

describe("attack: borrowing an intermediate node's rights", () => {
  needs('openssl').it('authorizes a gateway client by its own name, if a rule binds it to that node', async () => {
    const { node: gateway, url, trust } = await http2Node({ tokens: { shop: TOKEN } })
    await using _ = gateway
    await using bank = await createNode({ bootstrap: gateway.multiaddrs })
    await gateway.ready({ timeout: 60_000 })
    const peer = gateway.peerId.toString()
    const rules = [allow('request', peer, 'vault'), allow('request', peer, 'honest-server')]
    bank.authority.use(rules)
    const events = record(bank.events())
    await bank.agent('vault', { handle: { '*': ({ data }) => data } })
    using client = new Client(url, trust.ca)
    const headers = { authorization: `Bearer ${TOKEN}`, ...EVENT, 'content-type': 'application/json' }
    const ask = async (): Promise<number> => (await client.post('/agents/vault/requests', headers, '1')).status
    await withHonestTraffic(gateway, bank, async () => {
      assert.equal(await ask(), 403)
      const refused = await events.first((event) => event.kind === 'forbidden' && event.from === 'shop')
      assert.equal('peer' in refused && refused.peer, peer)
      assert.equal((await (await gateway.agent('any')).request('vault', 1, { type: 'read' })).data, 1)
    })
    bank.authority.use([...rules, allow('host', peer, 'shop'), allow('request', 'shop', 'vault')])
    assert.equal(await ask(), 200)
  })

  it('attributes a redirected message to the redirecting agent', async () => {
    await using mesh = await createMesh({ nodes: 3, seed: 21 })
    const [bank, middle, thief] = mesh.nodes as [Node, Node, Node]
    const heard: unknown[] = []
    await bank.agent('relief', { receive: ({ data }) => void heard.push(data) })
    const full = { overflow: 'redirect', redirect: 'relief', maxQueue: { messages: 1 }, highWatermark: 1 } as const
    await middle.agent('busy', { receive: () => new Promise(() => {}), ...full })
    await middle.agent('planner')
    const middleman = middle.peerId.toString()
    const bound = [allow('host', middleman, 'planner'), allow('host', middleman, 'busy')]
    bank.authority.use([...bound, allow('send', 'planner', 'relief')])
    const planner = await thief.agent('planner')
    const flood = async (): Promise<void> => {
      for (let i = 0; i < 20; i++) void planner.send('busy', i, { ttl: 2_000 }).catch(() => {})
      await mesh.advance(10_000)
    }
    await flood()
    assert.deepEqual(heard, [])
    assert.ok(bank.counters().forbidden > 0)
    bank.authority.use([...bound, allow('send', 'busy', 'relief')])
    await flood()
    assert.ok(heard.length > 0)
  })
})
