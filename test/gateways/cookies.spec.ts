import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import type { Payload } from '../../protocols/envelope/message/message.ts'
import { withCookies } from '../../src/gateways/cookies.ts'
import { createNode } from '../../src/index.ts'
import { until } from '../kit/until.ts'
import { EVENTS, event, textResult } from './mcp/scripted-server.ts'

describe('the cookies of a server', () => {
  const HOME = 'https://a.example.test'

  /** Each call returns the cookies that its request had. No request leaves the process. */
  function browse(): (url: string, set?: string[], cookie?: string) => Promise<string> {
    let lines: string[] = []
    const fetch = withCookies(async (_url, init) => {
      const headers = lines.map((line): [string, string] => ['set-cookie', line])
      return new Response(new Headers(init!.headers).get('cookie'), { headers })
    }, new URL(HOME))
    return async (url, set = [], cookie = undefined) => {
      lines = set
      return (await fetch(new URL(url, HOME), { headers: cookie ? { cookie } : {} })).text()
    }
  }

  it('follow their path and lifetime, and yield to a configured cookie', async () => {
    const visit = browse()
    await visit('/a/rpc', ['near=1', 'route=1; Path=/; Secure', 'old=1; Expires=Thu, 01 Jan 1970 00:00:01 GMT', ';'])
    assert.equal(await visit('/a/rpc', ['route=2; Path=/; Max-Age=60; Expires=never']), 'near=1; route=1')
    assert.equal(await visit('/ab'), 'route=2')
    assert.equal(await visit('/a', ['near=; Path=/a; Max-Age=0'], 'route=9'), 'route=9; near=1')
    assert.equal(await visit('/a'), 'route=2')
  })

  it('stay with their origin', async () => {
    const visit = browse()
    await visit('/', ['own=1; Domain=example.test'])
    for (const other of ['https://b.example.test', `${HOME}:8443`, 'http://a.example.test']) {
      assert.equal(await visit(other, ['own=2; Domain=example.test']), '')
    }
    assert.equal(await visit('/'), 'own=1')
  })

  it('fit one header line', async () => {
    const visit = browse()
    for (let index = 0; index < 100; index++) await visit('/', [`c${index}=${'x'.repeat(200)}`, 'route=1'])
    await visit('/', [`huge=${'x'.repeat(10_000)}`])
    const header = await visit('/')
    assert.ok(header.length <= 6_144 && header.startsWith('route=1; c99='), header)
  })

  for (const type of ['http', 'sse'] as const) {
    it(`keep each MCP session on its replica, over ${type}`, async () => {
      /** The replica of each session. Every request without a cookie goes to a new replica. */
      const sessions = new Map<string, { replica: string; stream?: ServerResponse }>()
      const strays: string[] = []
      let replicas = 0
      await using server = createServer(async (request, response) => {
        const replica = request.headers.cookie?.slice('route='.length) ?? String(++replicas)
        response.setHeader('set-cookie', `route=${replica}; Path=/`).setHeader('connection', 'close')
        const session = String(request.headers['mcp-session-id'] ?? request.url!.slice(1))
        const known = sessions.get(session)
        if (known !== undefined && known.replica !== replica) strays.push(request.method!)
        if (request.method === 'GET' && type === 'sse') {
          sessions.set(`s${replica}`, { replica, stream: response })
          return response.writeHead(200, EVENTS).write(`event: endpoint\ndata: /s${replica}\n\n`)
        }
        if (request.method !== 'POST') return response.writeHead(405).end()
        const { id, method } = (await json(request)) as Payload
        if (method === 'initialize' && type === 'http') {
          sessions.set(`s${replica}`, { replica })
          response.setHeader('mcp-session-id', `s${replica}`)
        } else if (known === undefined) return response.writeHead(session ? 404 : 400).end()
        const serverInfo = { name: 'replica', version: '1' }
        const greeting = { protocolVersion: '2025-11-25', capabilities: { tools: {} }, serverInfo }
        const tools = [{ name: 'work', inputSchema: { type: 'object' } }]
        const result = method === 'initialize' ? greeting : method === 'tools/list' ? { tools } : textResult(replica)
        if (id !== undefined && type === 'http') return response.writeHead(200, EVENTS).end(event({ id, result }))
        if (id !== undefined) known!.stream!.write(event({ id, result }))
        return response.writeHead(202).end()
      }).listen(0, '127.0.0.1')
      await once(server, 'listening')
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
      await using node = await createNode({ mcp: { servers: { crm: { url, type, sessions: 'per-caller' } } } })
      await until('the server', () => node.agents('crm').length > 0)
      const callers = { alice: await node.agent('alice'), bob: await node.agent('bob') }
      const replicaOf = async (name: 'alice' | 'bob'): Promise<string> =>
        (await callers[name].request('crm', {}, { type: 'work' })).data.content[0].text
      const [alice, bob] = [await replicaOf('alice'), await replicaOf('bob')]
      assert.notEqual(alice, bob)
      assert.deepEqual([await replicaOf('alice'), await replicaOf('bob')], [alice, bob])
      if (type === 'http') {
        sessions.delete(`s${alice}`)
        assert.ok(![alice, bob].includes(await replicaOf('alice')))
      }
      await node.stop()
      assert.deepEqual(strays, [])
    })
  }
})
