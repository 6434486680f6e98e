import assert from 'node:assert/strict'
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import type { McpSessionOptions, Node } from '../../../src/index.ts'
import { until } from '../../kit/until.ts'
import { HTTP, INFO, MODERN, Scope, urlOf } from './kit.ts'
import { eventsOf } from './relay/kit.ts'

const ROOTS = [{ uri: 'file:///chosen' }]
const TASK = { type: 'save', extensions: { mcptask: true } }

/** Runs in a child. It asks for roots whatever its client declares, and answers with what it has received. */
function serve(modern: boolean): void {
  const say = (message: object): void => console.log(JSON.stringify({ jsonrpc: '2.0', ...message }))
  const complete = modern && { resultType: 'complete', ttlMs: 0, cacheScope: 'private' }
  const capabilities = { tools: {}, prompts: {}, tasks: { requests: { tools: { call: {} } } } }
  const task = { taskId: 't', status: 'input_required', pollInterval: 1 }
  let declared: string[] = []
  let waiting: unknown
  const lines = process.getBuiltinModule('node:readline').createInterface(process.stdin)
  lines.on('line', (line) => {
    const { id, method, params = {}, result } = JSON.parse(line)
    const reply = (fields: object, to = id): void => say({ id: to, result: { ...complete, ...fields } })
    const report = (got: unknown, to = id): void => reply({ content: [], structuredContent: { got, declared } }, to)
    const { _meta, name, arguments: _, ...responses } = params
    if (method === undefined) {
      task.status = 'completed'
      report(result, waiting)
    } else if (id === undefined) return
    else if (method === 'initialize' && modern) say({ id, error: { code: -32601, message: 'Method not found' } })
    else if (method === 'initialize') {
      declared = Object.keys(params.capabilities)
      reply({ protocolVersion: '2025-11-25', capabilities, serverInfo: { name: 's', version: '1' } })
    } else if (method === 'server/discover') reply({ supportedVersions: ['2026-07-28'], capabilities })
    else if (method === 'tools/list') reply({ tools: [{ name: 'save', inputSchema: { type: 'object' } }] })
    else if (method === 'prompts/list') reply({ prompts: [{ name: JSON.stringify(responses) }] })
    else if (method === 'tasks/get') reply(task)
    else if (params.task) reply({ task })
    else if (method !== 'tools/call' && method !== 'tasks/result') reply({})
    else if (!modern) {
      waiting = id
      const related = params.taskId && { _meta: { 'io.modelcontextprotocol/related-task': { taskId: 't' } } }
      say({ id: 'roots', method: 'roots/list', params: related })
    } else if (params.inputResponses) report(params.inputResponses.where)
    else say({ id, result: { resultType: 'input_required', inputRequests: { where: { method: 'roots/list' } } } })
  })
}

for (const trustRoots of [false, true]) {
  describe(`the roots of a client, ${trustRoots ? 'with' : 'without'} trustRoots`, () => {
    const scope = new Scope()
    const expected = { roots: trustRoots ? ROOTS : [] }
    const options: McpSessionOptions = trustRoots ? { trustRoots } : { clientCapabilities: ['sampling', 'roots'] }
    const server = (modern: boolean) => ({
      command: process.execPath,
      args: ['-e', `(${serve})(${modern})`],
      ...options
    })
    let node: Node
    let problems: unknown[]

    before(async () => {
      const servers = { old: server(false), new: server(true) }
      node = await scope.node({ transports: HTTP, mcp: { expose: ['*'], servers } })
      problems = eventsOf(node, 'mcp-relay-problem')
      await until('the servers', () => node.agents('old').length + node.agents('new').length === 2)
    })
    after(() => scope.disposeAsync())

    for (const [revision, negotiation] of Object.entries({ 2025: {}, 2026: MODERN })) {
      it(`${trustRoots ? 'reach both revisions' : 'reach no revision'} of a server from a ${revision} client`, async () => {
        const client = new Client(INFO, { capabilities: { roots: {} }, ...negotiation })
        scope.defer(() => client.close())
        client.setRequestHandler('roots/list', () => ({ roots: ROOTS }))
        await client.connect(new StreamableHTTPClientTransport(urlOf(node)))
        const declared = trustRoots ? ['elicitation', 'sampling', 'roots', 'extensions'] : ['sampling']
        assert.deepEqual((await client.callTool({ name: 'old_save' })).structuredContent, { got: expected, declared })
        assert.deepEqual((await client.callTool({ name: 'new_save' })).structuredContent, {
          got: expected,
          declared: []
        })
        await until('one event for each server', () => problems.length === (trustRoots ? 0 : 2))
      })
    }

    it('follow the same rule in the answers to a task', async () => {
      const agent = await node.agent('worker')
      for (const name of ['old', 'new']) {
        let got: unknown
        for await (const { data } of agent.stream(name, JSON.stringify({ params: {}, ttl: 60_000 }), TASK)) {
          const { run, inputRequests = {}, outcome } = JSON.parse(data)
          got = outcome?.result.structuredContent.got
          for (const key of Object.keys(inputRequests))
            await agent.request(name, JSON.stringify({ run, answers: { [key]: { result: { roots: ROOTS } } } }), TASK)
        }
        assert.deepEqual(got, expected, name)
      }
    })

    it('follow the same rule if they are sent unasked', async () => {
      const agent = await node.agent('direct')
      const sent = (roots: unknown) => ({ inputResponses: { a: { roots } }, input_responses: { b: { Roots: roots } } })
      const { data } = await agent.request('new', sent(ROOTS), { type: 'prompts/list' })
      assert.deepEqual(JSON.parse(data.prompts[0].name), sent(expected.roots))
    })
  })
}
