import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { createNode } from '../../../src/index.ts'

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
