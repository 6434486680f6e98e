import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Node } from '../../../src/index.ts'
import { RpcClient, stateOf } from '../../gateways/a2a/kit.ts'
import { HTTP, Scope } from '../../gateways/mcp/kit.ts'
import { temporaryFolder } from '../../kit/folder.ts'

describe('a gateway that starts while a placed agent has no host', () => {
  it('holds HTTP, MCP and A2A calls for the next host, and answers 503 if the wait ends', async () => {
    await using folder = await temporaryFolder()
    await using scope = new Scope()
    const voter = await scope.node({ dataDir: folder.path, controlPlane: { expect: 1 } })
    const bootstrap = voter.multiaddrs
    const startHost = async (): Promise<Node> => {
      const node = await scope.node({ bootstrap })
      await node.agent('price.feed', { placed: true, handle: { latest: () => 'fresh' } })
      return node
    }
    const first = await startHost()
    await first.placement.place('price.feed', first.peerId, { timeout: 20_000 })
    await first.stop()

    const gateway = await scope.node({ bootstrap, transports: HTTP, mcp: { expose: ['*'] }, a2a: { expose: ['*'] } })
    await gateway.ready({ peers: 1 })
    const url = (path: string): string => String(new URL(path, gateway.endpoints[0]))
    const post = (agent: string, query = '', headers = {}): Promise<Response> =>
      fetch(url(`/agents/${agent}/requests?type=latest${query}`), {
        method: 'POST',
        headers: { 'content-type': 'application/json', ...headers },
        body: '{}'
      })
    const card = (agent: string): Promise<Response> => fetch(url(`/a2a/${agent}/.well-known/agent-card.json`))
    const mcp = await scope.client(gateway)

    const late = await post('price.feed', '&timeout=50')
    assert.deepEqual([late.status, late.headers.get('retry-after')], [503, '1'])
    assert.deepEqual([(await post('other')).status, (await card('other')).status], [404, 404])
    await assert.rejects(mcp.callTool({ name: 'other_latest' }), /Unknown tool/)

    const [tool, task, , ...responses] = await Promise.all([
      mcp.callTool({ name: 'price_feed_latest' }),
      new RpcClient(url('/a2a/price.feed'), '').send('now'),
      sleep(300).then(startHost),
      post('price.feed'),
      post('price.feed', '&durable=replicated&timeout=20000'),
      post('price.feed', '', { accept: 'text/event-stream' }),
      card('price.feed')
    ])
    assert.match(JSON.stringify(tool.content), /fresh/)
    assert.equal(stateOf(task), 'COMPLETED')
    assert.deepEqual(
      responses.map(({ status }) => status),
      [200, 200, 200, 200]
    )
  })
})
