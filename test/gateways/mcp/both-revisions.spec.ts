import assert from 'node:assert/strict'
import { until } from '../../kit/until.ts'
import { HTTP, MODERN, Scope } from './kit.ts'
import { ScriptedServer, textResult } from './scripted-server.ts'

const CACHE = { resultType: 'complete', ttlMs: 0, cacheScope: 'private' }

describe('a server of both revisions behind a URL', () => {
  it('has a 2025 session only for 2025 clients that can answer questions, which ends with the node', async () => {
    await using scope = new Scope()
    const server = scope.use(new ScriptedServer())
    server.stateless = {
      'server/discover': { ...CACHE, supportedVersions: ['2026-07-28'], capabilities: { tools: {} } },
      'tools/list': { ...CACHE, tools: server.tools },
      'tools/call': { resultType: 'complete', ...textResult('stateless') }
    }
    server.on['tools/call'] = ({ reply }) => reply(textResult('session'))
    const node = await scope.node({
      transports: HTTP,
      mcp: { servers: { dual: await server.listen() }, expose: ['*'] }
    })
    await until('the server', () => node.agents('dual').length > 0)
    const call = async (options: object): Promise<object> => {
      const { content } = await (await scope.client(node, options)).callTool({ name: 'dual_work' })
      return { content }
    }
    const asking = { capabilities: { elicitation: {} } }
    assert.deepEqual(await call({}), textResult('stateless'))
    assert.deepEqual(await call({ ...MODERN, ...asking }), textResult('stateless'))
    assert.equal(server.opened, 0)
    assert.deepEqual(await Promise.all([call(asking), call(asking)]), [textResult('session'), textResult('session')])
    assert.equal(server.opened, 1)
    await node.stop({ drain: false })
    await until('the end of the session', () => server.sessions.size === 0)
  })
})
