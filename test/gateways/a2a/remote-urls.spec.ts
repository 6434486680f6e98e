import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import type { Clock } from '../../../src/base/ports.ts'
import { RemoteA2aAgent } from '../../../src/gateways/a2a/remote/remote-agent.ts'
import type { GatewayComponents } from '../../../src/gateways/gateway.ts'
import { createNode } from '../../../src/index.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { until } from '../../kit/until.ts'

const CARD = { name: 'echo', description: '', version: '1', protocolVersion: '0.3.0', capabilities: {}, skills: [] }

describe('the URL in the card of a remote A2A agent', () => {
  it('may name the listening address or redirect, but never leads to another origin', async () => {
    let strays = 0
    await using other = createServer((_request, response) => void response.end(String(++strays))).listen(0, '127.0.0.1')
    await once(other, 'listening')
    const otherPort = (other.address() as AddressInfo).port
    await using server = createServer(async (request, response) => {
      const path = request.url!
      const send = (body: object): unknown =>
        response.writeHead(200, { 'content-type': 'application/json', connection: 'close' }).end(JSON.stringify(body))
      if (request.method === 'GET') {
        return send({ ...CARD, defaultInputModes: [], defaultOutputModes: [], url: advertised[path.split('/')[1]!] })
      }
      const location = { '/rpc': '/rpc/', '/loop': '/loop', '/away': `http://127.0.0.1:${otherPort}/` }[path]
      if (location !== undefined) return response.writeHead(307, { location, connection: 'close' }).end()
      const { id } = (await json(request)) as { id: number }
      const parts = [{ kind: 'text', text: `${request.headers.host}${path} ${request.headers.authorization}` }]
      return send({ jsonrpc: '2.0', id, result: { kind: 'message', role: 'agent', messageId: '1', parts } })
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    const origin = `http://127.0.0.1:${port}`
    const advertised: Record<string, string> = {
      local: `http://localhost:${port}/rpc/`,
      unspecified: `http://0.0.0.0:${otherPort}/rpc/`,
      slash: `${origin}/rpc`,
      loop: `${origin}/loop`,
      away: `${origin}/away`
    }
    const agents = Object.keys(advertised).map((name) => [name, { url: `${origin}/${name}`, token: 'secret' }])
    await using node = await createNode({ a2a: { agents: Object.fromEntries(agents) } })
    const caller = await node.agent('caller')
    for (const name of ['local', 'unspecified', 'slash']) {
      assert.equal((await caller.request(name, 'hi')).data, `127.0.0.1:${port}/rpc/ Bearer secret`)
    }
    await assert.rejects(caller.request('loop', 'hi'), { code: 'ERR_HTTP', message: /redirected more than/ })
    await assert.rejects(caller.request('away', 'hi'), { code: 'ERR_CONFIG', message: /redirect/ })
    assert.equal(strays, 0)
  })
})

describe('the card of a remote A2A agent', () => {
  const cardAt = (url: string, description = ''): string =>
    JSON.stringify({ description, supportedInterfaces: [{ url, protocolBinding: 'JSONRPC', protocolVersion: '1.0' }] })

  it('may be at any URL, whose query stays secret', async () => {
    const cards = ['/card/v1.0', '/cards?agent=7', '/?card', '/a.json?key=1', '/base/.well-known/agent-card.json?key=1']
    await using server = createServer(async (request, response) => {
      response.setHeader('connection', 'close')
      if (cards.includes(request.url!)) return response.end(cardAt(`${origin}/rpc`))
      // Some servers answer every path, with a page or with other JSON.
      if (request.url!.startsWith('/card')) return response.end(request.url!.startsWith('/cards') ? '{}' : '<html>')
      if (request.method === 'GET') return response.writeHead(404).end()
      const { id } = (await json(request)) as { id: number }
      return response.end(JSON.stringify({ jsonrpc: '2.0', id, result: { message: { parts: [{ text: 'hello' }] } } }))
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const origin: string = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    const paths = [...cards.slice(0, -1), '/base?key=1']
    const agents = Object.fromEntries(paths.map((path, index) => [`a${index}`, origin + path]))
    await using node = await createNode({ a2a: { agents: { ...agents, wrong: `${origin}/wrong?key=secret` } } })
    const caller = await node.agent('caller')
    for (const name of Object.keys(agents)) assert.equal((await caller.request(name, 'hi')).data, 'hello')
    await assert.rejects(caller.request('wrong', 'hi'), { code: 'ERR_HTTP', message: /agent-card.json with HTTP 404/ })
  })

  it('may fail and change while a task runs', async () => {
    let phase: 'old' | 'down' | 'new' = 'old'
    let sent = false
    await using server = createServer(async (request, response) => {
      response.setHeader('connection', 'close')
      if (request.method === 'GET' && phase !== 'down') return response.end(cardAt(`${url}/${phase}`, phase))
      if (request.url !== `/${phase}`) return response.writeHead(503).end()
      const { id, method } = (await json(request)) as { id: number; method: string }
      const status = { state: phase === 'new' ? 'TASK_STATE_COMPLETED' : 'TASK_STATE_WORKING' }
      const task = { id: 't', contextId: 'c', status, artifacts: [{ artifactId: 'a', parts: [{ text: phase }] }] }
      sent = true
      return response.end(JSON.stringify({ jsonrpc: '2.0', id, result: method === 'GetTask' ? task : { task } }))
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const url: string = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    await using node = await createNode()
    const refreshes: (() => void)[] = []
    const events: string[] = []
    const after: Clock['after'] = (ms, fn) => {
      if (ms !== 60_000) return systemClock.after(ms, fn)
      refreshes.push(fn)
      return { cancel() {} }
    }
    const relay = new RemoteA2aAgent('partner', { url, maxBytes: 1e6, limit: { decodedBytes: 1e7 } })
    await relay.start({
      clock: { ...systemClock, after },
      callerOf: () => 'caller',
      register: (contract, handlers) => node.agent(contract as string, handlers),
      emit: ({ kind }) => void events.push(kind)
    } as Partial<GatewayComponents> as GatewayComponents)
    const answer = (await node.agent('caller')).request('partner', 'hi')
    await until('the message', () => sent)
    for (const next of ['down', 'new'] as const) {
      phase = next
      refreshes.pop()!()
      await until('the refresh', () => refreshes.length > 0)
    }
    assert.deepEqual([(await answer).data, events], ['new', ['a2a-card-failed']])
    await relay.stop()
  })
})
