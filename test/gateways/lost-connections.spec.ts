import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { multiaddr } from '@multiformats/multiaddr'
import type { NodeOptions } from '../../src/index.ts'
import { freePort } from '../kit/free-port.ts'
import { eventsOf, plainNode } from '../kit/plain-http.ts'
import { until } from '../kit/until.ts'
import { RpcClient, stateOf } from './a2a/kit.ts'
import { FIXTURE, HTTP, Scope } from './mcp/kit.ts'

const COMMON = { logger: false, limits: { failureTimeout: 1_500 } } as const
/** It has no address, so all of its connections pass the proxy. */
const GATEWAY = { ...COMMON, listen: [], mcp: { expose: ['*'] }, a2a: { expose: ['*'] } }

/** A node behind a proxy that passes nothing between `cut()` and `heal()`, not even a close. */
async function remoteHost(scope: Scope, options: NodeOptions) {
  const port = await freePort()
  const sockets: Socket[] = []
  let isCut = false
  const carry = (from: Socket, to: Socket): void => {
    from.on('data', (bytes) => isCut || to.write(bytes))
    from.on('close', () => isCut || to.destroy())
    sockets.push(from.on('error', () => {}))
  }
  const proxy = createServer((near) => {
    const far = connect(port, '127.0.0.1')
    carry(near, far)
    carry(far, near)
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  const heal = (): void => {
    isCut = false
    for (const socket of sockets.splice(0)) socket.destroy()
  }
  const address = `/ip4/127.0.0.1/tcp/${(proxy.address() as AddressInfo).port}`
  const node = await scope.node({ ...COMMON, ...options, listen: [`/ip4/127.0.0.1/tcp/${port}`], announce: [address] })
  scope.defer(() => {
    proxy.close()
    heal()
  })
  return { node, bootstrap: [`${address}/p2p/${node.peerId}`], cut: () => (isCut = true), heal }
}

describe('a gateway that loses its connection to a host [slow]', () => {
  for (const isSeed of [true, false]) {
    it(`finishes running and new calls of HTTP, MCP and A2A, ${isSeed ? 'as a seed' : 'while it is isolated'}`, async () => {
      await using scope = new Scope()
      const host = await remoteHost(scope, { transports: HTTP })
      const { bootstrap } = host
      const finish = Promise.withResolvers<void>()
      let runs = 0
      const ask = async (): Promise<string> => {
        runs++
        await finish.promise
        return 'answer'
      }
      async function* chat(): AsyncGenerator<string> {
        yield 'first'
        yield await ask()
      }
      await host.node.agent('model', { handle: { ask } })
      await host.node.agent('talker', { handle: { chat } })
      const pulled = fetch(`${host.node.endpoints[0]}/agents/python/jobs?type=ask`, { method: 'POST' })
      const { node, url, post } = scope.use(await plainNode({}, { ...GATEWAY, bootstrap: isSeed ? [] : bootstrap }))
      if (isSeed) await node.libp2p!.dial(multiaddr(bootstrap[0]))
      await until('the agents', () => ['model', 'talker', 'python'].every((name) => node.agents(name).length > 0))
      const mcp = await scope.client(node)
      const headers = { accept: 'text/event-stream', 'content-type': 'application/json' }
      const callAll = () =>
        Promise.all([
          post('/agents/model/requests?type=ask', 1).then(({ body }) => body),
          fetch(`${url}/agents/talker/streams?type=chat`, { method: 'POST', headers, body: '1' })
            .then((response) => Array.fromAsync(eventsOf(response), ({ event, data }) => (event === 'end' ? [] : data)))
            .then((parts) => parts.flat()),
          mcp.callTool({ name: 'model_ask' }).then(({ content }) => content, String),
          new RpcClient(`${url}/a2a/model`, '').send('hello').then((task) => task.error ?? stateOf(task), String)
        ])
      const running = callAll()
      const outside = post('/agents/python/requests?type=ask', 1)
      const { id } = (await (await pulled).json()) as { id: string }
      await until('the handlers', () => runs === 4)

      host.cut()
      await until('the verdict', () => node.agents('model').length === 0)
      const later = callAll()
      finish.resolve()
      await fetch(`${host.node.endpoints[0]}/jobs/${encodeURIComponent(id)}/reply`, {
        method: 'POST',
        headers,
        body: '7'
      })
      const impatient = await post('/agents/model/requests?type=ask&timeout=300', 1)
      host.heal()

      const expected = ['answer', ['first', 'answer'], [{ type: 'text', text: 'answer' }], 'COMPLETED']
      assert.deepEqual(await running, expected)
      assert.equal((await outside).body, 7)
      assert.deepEqual(await later, expected)
      assert.deepEqual([impatient.body.code, runs], ['ERR_NO_RESPONDERS', 8])
    })
  }

  it('opens an MCP session on another host without waiting for the lost one', async () => {
    await using scope = new Scope()
    const mcp = { servers: { s: { ...FIXTURE, sessions: 'per-caller' as const } } }
    const lost = await remoteHost(scope, { mcp })
    const { node } = scope.use(
      await plainNode({}, { ...GATEWAY, mcp: { ...GATEWAY.mcp, ...mcp }, bootstrap: lost.bootstrap })
    )
    await until('the pool', () => node.agents('s').length === 2)
    const client = await scope.client(node)
    const { tools } = await client.listTools()
    lost.cut()
    const { name } = tools.find((tool) => tool.name.endsWith('simple_text'))!
    assert.deepEqual((await client.callTool({ name }, { timeout: 20_000 })).content, [{ type: 'text', text: 'simple' }])
  })
})
