import assert from 'node:assert/strict'
import type { Client, ClientOptions } from '@modelcontextprotocol/client'
import { APPS, APPS_EXTENSION } from '../../../src/gateways/mcp/apps.ts'
import { publicUri, qualify, unqualify } from '../../../src/gateways/mcp/catalog/resource-owners.ts'
import type { Node, NodeOptions } from '../../../src/index.ts'
import { until } from '../../kit/until.ts'
import { HTTP, MODERN, Scope, toolNames, urlOf } from './kit.ts'
import { event, ScriptedServer, textResult } from './scripted-server.ts'

const PAGE = 'ui://widget/index.html'
const SETTINGS = 'config://settings'
const TEMPLATE = 'user://{id}'
const UNLISTED = 'report://latest'
const inputSchema = { type: 'object' }
const WITH_APPS = { capabilities: { extensions: APPS } }

/** Every answer contains the server's name. `requests` has the method and the parameters of each request. */
class AppServer extends ScriptedServer {
  readonly requests: [string, Record<string, unknown>][] = []
  resources: string[]

  constructor(name: string) {
    super()
    const tasks = { requests: { tools: { call: {} } } }
    this.capabilities = { tools: {}, resources: { subscribe: true }, prompts: {}, completions: {}, tasks }
    this.resources = [SETTINGS, `only://${name}`]
    const _meta = { ui: { resourceUri: PAGE }, 'ui/resourceUri': PAGE, 'openai/outputTemplate': PAGE }
    this.tools = [
      { name: 'show', inputSchema, _meta, execution: { taskSupport: 'optional' } },
      { name: 'refresh', inputSchema, _meta: { ui: { visibility: ['app'] } } }
    ]
    const links = [SETTINGS, 'user://7', UNLISTED, `only://${name}`, `${name}://unlisted`, 'https://example.com/a']
    const content = [
      { type: 'text', text: name },
      { type: 'resource', resource: { uri: SETTINGS, text: name } },
      ...links.map((uri) => ({ type: 'resource_link', uri, name: 'link' }))
    ]
    const results: Record<string, (params: Record<string, unknown>) => object> = {
      'tools/call': (params) => (params.name === 'show' ? { content, _meta } : textResult(`${name} ${params.name}`)),
      'resources/list': () => ({ resources: this.resources.map((uri) => ({ uri, name })) }),
      'resources/templates/list': () => ({ resourceTemplates: [{ uriTemplate: TEMPLATE, name }] }),
      'resources/read': ({ uri }) => ({ contents: [{ uri, text: `${name} ${uri}` }] }),
      'resources/subscribe': () => ({}),
      'prompts/list': () => ({ prompts: [{ name: 'greet' }] }),
      'prompts/get': () => ({ description: name, messages: [{ role: 'user', content: content[1] }] }),
      'completion/complete': ({ ref }) => ({ completion: { values: [name, JSON.stringify(ref)] } })
    }
    for (const [method, result] of Object.entries(results)) {
      this.on[method] = ({ params, reply }) => {
        // The lists with which the host looks for changes have no `_meta`.
        if (!method.endsWith('/list') || '_meta' in params) this.requests.push([method, params])
        reply(result(params))
      }
    }
  }

  count(pattern: RegExp): number {
    return this.requests.filter(([method]) => pattern.test(method)).length
  }

  notify(method: string, params: object = {}): void {
    for (const stream of this.streams) stream.write(event({ method, params }))
  }
}

async function post(node: Node, method: string, params: object = {}) {
  const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' }
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params })
  const text = await (await fetch(urlOf(node), { method: 'POST', headers, body })).text()
  return JSON.parse(/^data: (.+)$/m.exec(text)?.[1] ?? text)
}

async function read(client: Client, uri: string): Promise<string> {
  const [content] = (await client.readResource({ uri })).contents
  assert.equal(content!.uri, uri)
  return (content as { text: string }).text
}

async function call(client: Client, name: string): Promise<string> {
  return ((await client.callTool({ name })).content[0] as { text: string }).text
}

describe('several hosted MCP servers', () => {
  let scope: Scope
  let billing: AppServer
  let weather: AppServer

  /** The host of both servers is also a gateway. */
  async function start(options: NodeOptions = {}): Promise<Node> {
    const servers = { billing: await billing.listen(), weather: await weather.listen() }
    return scope.node({ ...options, transports: HTTP, mcp: { expose: ['*'], servers } })
  }

  beforeEach(() => {
    scope = new Scope()
    billing = scope.use(new AppServer('billing'))
    weather = scope.use(new AppServer('weather'))
  })
  afterEach(() => scope.disposeAsync())

  for (const [revision, options] of Object.entries<ClientOptions>({ 2025: {}, 2026: MODERN })) {
    it(`each serve their own resource with a shared URI, at any gateway (${revision})`, async () => {
      const host = await start()
      const fresh = await scope.node({ bootstrap: host.multiaddrs, transports: HTTP, mcp: { expose: ['*'] } })
      await until('the servers', () => fresh.agents('billing').length + fresh.agents('weather').length === 2)
      const [one, other] = [await scope.client(host, options), await scope.client(fresh, options)]
      const updates: string[] = []
      other.setNotificationHandler('notifications/resources/updated', ({ params }) => void updates.push(params.uri))
      const { tools } = await one.listTools()
      const { resources } = await one.listResources()
      const { resourceTemplates } = await one.listResourceTemplates()
      for (const [name, server] of Object.entries({ weather, billing })) {
        const page = `ui://phoenix-mesh/${name}/${PAGE}`
        const settings = `mesh://phoenix-mesh/${name}/${SETTINGS}`
        const meta = { ui: { resourceUri: page }, 'ui/resourceUri': page, 'openai/outputTemplate': page }
        assert.deepEqual(tools.find((tool) => tool.name === `${name}_show`)!._meta, meta)
        assert.equal(await read(other, page), `${name} ${PAGE}`)
        const listed = resources.filter((each) => each.name === name).map(({ uri }) => uri)
        assert.deepEqual(listed, [settings, `only://${name}`])

        const { content, _meta } = await one.callTool({ name: `${name}_show` })
        assert.deepEqual(_meta!.ui, meta.ui)
        assert.deepEqual(content[1], { type: 'resource', resource: { uri: settings, text: name } })
        const links = content.flatMap((block) => (block.type === 'resource_link' ? [block.uri] : []))
        assert.deepEqual(links.slice(3), [`only://${name}`, `${name}://unlisted`, 'https://example.com/a'])
        for (const [index, uri] of [SETTINGS, 'user://7', UNLISTED, ...links.slice(3, 5)].entries())
          assert.equal(await read(other, links[index]!), `${name} ${uri}`)
        assert.deepEqual((await one.getPrompt({ name: `${name}_greet` })).messages[0]!.content, content[1])
        await other.callTool({ name: `${name}_refresh`, arguments: { uri: settings } })
        assert.deepEqual(server.requests.at(-1)![1].arguments, { uri: SETTINGS })

        const { uriTemplate } = resourceTemplates.find((each) => each.name === name)!
        assert.equal(await read(other, uriTemplate.replace('{id}', '8')), `${name} user://8`)
        const ref = { type: 'ref/resource', uri: uriTemplate } as const
        const { completion } = await other.complete({ ref, argument: { name: 'id', value: '' } })
        assert.deepEqual(completion.values, [name, JSON.stringify({ ...ref, uri: TEMPLATE })])

        if (options === MODERN) await other.listen({ resourceSubscriptions: [settings] })
        else await other.subscribeResource({ uri: settings })
        await until('the update', () => {
          server.notify('notifications/resources/updated', { uri: SETTINGS })
          return updates.includes(settings)
        })
        assert.ok(!updates.includes(SETTINGS))
      }
    })

    it(`let a page call its tool by its own name, unless another page has that name (${revision})`, async () => {
      weather.tools.push(
        { name: 'zoom', inputSchema },
        { name: 'erase', inputSchema, _meta: { ui: { visibility: ['model'] } } }
      )
      const host = await start()
      const client = await scope.client(host, { ...options, ...WITH_APPS })
      assert.equal(await call(client, 'zoom'), 'weather zoom')
      assert.equal(await call(client, 'weather_refresh'), 'weather refresh')
      await assert.rejects(call(client, 'erase'), /Unknown tool/)
      await assert.rejects(call(client, 'refresh'), { code: -32602, message: /ambiguous.*billing, weather/ })
      const prefixed = ['billing_show', 'weather_erase', 'weather_show', 'weather_zoom']
      assert.deepEqual(await toolNames(await scope.client(host, options)), prefixed)
      assert.deepEqual(await toolNames(client), [...prefixed, 'billing_refresh', 'weather_refresh', 'zoom'].sort())
      assert.deepEqual((await client.listTools()).tools.at(-1)!._meta, { ui: { visibility: ['app'] } })
    })
  }

  it("qualify the links in a task's result", async () => {
    weather.tools.push({ name: 'zoom', inputSchema, execution: { taskSupport: 'optional' } })
    const host = await start()
    const resultOf = async (name: string) => {
      const { taskId } = (await post(host, 'tools/call', { name, task: {} })).result.task
      return (await post(host, 'tasks/result', { taskId })).result
    }
    assert.equal((await resultOf('weather_show')).content[2].uri, qualify('weather', SETTINGS))
    assert.equal((await resultOf('zoom')).content[0].text, 'weather zoom')
  })

  it('do not stand in for a server that is closed to the caller', async () => {
    const authority = [
      { effect: 'allow', action: 'host', from: '*', to: '*' },
      { effect: 'allow', action: 'request', from: '*', to: 'billing' },
      { effect: 'allow', action: 'request', from: '*', to: 'weather', type: 'show' }
    ] as const
    const client = await scope.client(await start({ authority }))
    const page = (await client.listTools()).tools.find(({ name }) => name === 'weather_show')!._meta!['ui/resourceUri']
    await assert.rejects(read(client, page as string), { code: -32602 })
    assert.equal(billing.count(/read/) + weather.count(/^resources/), 0)
  })

  it('do not stand in for a tool that is closed to the caller', async () => {
    const authority = [
      { effect: 'allow', action: 'host', from: '*', to: '*' },
      { effect: 'allow', action: 'request', from: '*', to: 'billing' },
      { effect: 'allow', action: 'request', from: '*', to: 'weather', type: 'resources/read' }
    ] as const
    await assert.rejects(call(await scope.client(await start({ authority })), 'refresh'), /ambiguous/)
  })

  it('do not stand in for a server that has just gone', async () => {
    const gateway = await scope.node({
      transports: HTTP,
      mcp: { expose: ['*'], servers: { billing: await billing.listen() } }
    })
    const host = await scope.node({
      bootstrap: gateway.multiaddrs,
      mcp: { servers: { weather: await weather.listen() } }
    })
    const client = await scope.client(gateway, {})
    await until('the server', async () => (await toolNames(client)).length === 2)
    await host.stop()
    await until('its end', async () => (await toolNames(client)).length === 1)
    await assert.rejects(call(client, 'refresh'), /ambiguous/)
    await assert.rejects(read(client, qualify('weather', PAGE)), /not found/)
    assert.equal(await read(client, qualify('billing', PAGE)), `billing ${PAGE}`)
  })

  it('keep their qualified URIs while the other server is away', async () => {
    const gateway = await scope.node({
      transports: HTTP,
      mcp: { expose: ['*'], servers: { weather: await weather.listen() } }
    })
    const host = await scope.node({
      bootstrap: gateway.multiaddrs,
      mcp: { servers: { billing: await billing.listen() } }
    })
    const listed = async (): Promise<string[]> =>
      (await post(gateway, 'resources/list')).result.resources.map(({ uri }) => uri)
    await until('both servers', async () => (await listed()).length === 4)
    await host.stop()
    await until('one server', async () => (await listed()).length === 2)
    assert.deepEqual(await listed(), [qualify('weather', SETTINGS), 'only://weather'])
  })

  it('keep their pages apart if discovery has only summaries', async () => {
    for (const { tools } of [billing, weather])
      tools.push({ name: 'big', inputSchema, description: 'x'.repeat(600_000) })
    const { tools } = (await post(await start(), 'tools/list')).result
    assert.equal(tools[0]._meta.ui.resourceUri, qualify('billing', PAGE))
  })

  it('are listed once for many reads, and again after a change', async () => {
    weather.capabilities = { ...weather.capabilities, resources: { listChanged: true } }
    const client = await scope.client(await start(), {})
    for (let i = 0; i < 10; i++) {
      await read(client, 'only://weather')
      await client.complete({ ref: { type: 'ref/resource', uri: TEMPLATE }, argument: { name: 'id', value: '' } })
      await client.getPrompt({ name: 'weather_greet' })
    }
    await until('the lists', () => billing.count(/list/) + weather.count(/list/) >= 4)
    assert.deepEqual([billing.count(/list/), weather.count(/list/), billing.count(/read/)], [2, 2, 0])
    weather.resources.push('new://1')
    await until('the new list', async () => {
      weather.notify('notifications/resources/list_changed')
      return (await read(client, 'new://1')).startsWith('weather')
    })
    assert.equal(billing.count(/list/), 2)
  })

  it('answer a read while another server hangs', async () => {
    for (const method of ['resources/list', 'resources/templates/list', 'resources/read']) billing.on[method] = () => {}
    const client = await scope.client(await start())
    assert.equal(await read(client, 'only://weather'), 'weather only://weather')
    assert.equal(await read(client, 'user://1'), 'weather user://1')
  })

  it('overtake a hung server for a URI that none lists, and cancel its request', async () => {
    let isCancelled = false
    billing.on['resources/read'] = ({ response }) => void response.on('close', () => (isCancelled = true))
    assert.equal(await read(await scope.client(await start()), UNLISTED), `weather ${UNLISTED}`)
    await until('the cancellation', () => isCancelled)
  })

  it('keep their prompts apart if one name starts with the other', async () => {
    const servers = { a: await billing.listen(), a_b: await weather.listen() }
    billing.on['prompts/list'] = ({ reply }) => reply({ prompts: [{ name: 'b_own' }] })
    const client = await scope.client(await scope.node({ transports: HTTP, mcp: { expose: ['*'], servers } }))
    assert.equal((await client.getPrompt({ name: 'a_b_own' })).description, 'billing')
    assert.equal((await client.getPrompt({ name: 'a_b_greet' })).description, 'weather')
  })
})

describe('a hosted MCP server of revision 2026', () => {
  it('lists its tools as for a client with Apps, and learns per call whether the client has them', async () => {
    await using scope = new Scope()
    const server = scope.use(new ScriptedServer())
    const common = { resultType: 'complete', ttlMs: 0, cacheScope: 'private' }
    const seen: string[] = []
    const results = {
      'server/discover': { supportedVersions: ['2026-07-28'], capabilities: { tools: {} } },
      'tools/list': { tools: server.tools },
      'tools/call': textResult('done')
    }
    for (const [method, result] of Object.entries(results)) server.stateless[method] = { ...common, ...result }
    server.onRequest = (method, params) => {
      if (method.startsWith('tools/')) seen.push(`${method} ${JSON.stringify(params).includes(APPS_EXTENSION)}`)
    }
    const node = await scope.node({ transports: HTTP, mcp: { expose: ['*'], servers: { a: await server.listen() } } })
    for (const options of [WITH_APPS, { ...MODERN, ...WITH_APPS }, {}])
      await call(await scope.client(node, options), 'a_work')
    assert.deepEqual(seen, ['tools/list true', 'tools/call true', 'tools/call true', 'tools/call false'])
  })
})

describe('the public URI of a hosted resource [fast]', () => {
  const server = (name: string, uris: string[], templates: string[] = []) => ({
    name,
    program: name,
    uris: new Set(uris),
    templates: new Set(templates),
    pages: new Set<string>()
  })

  it('is qualified only if another server could be taken for its owner', () => {
    const servers = [server('a', ['n://1'], ['t://{x}/{y}', 'a://{x}']), server('b', [], ['n://{id}', 't://docs/{y}'])]
    const qualified = (name: string, uris: string[]): string[] =>
      uris.filter((uri) => publicUri(servers, name, uri, true) !== uri)
    assert.deepEqual(qualified('a', ['n://1', 'n://2', 't://{x}/{y}', 'a://{x}', 'z://1']), ['n://2', 't://{x}/{y}'])
    assert.deepEqual(qualified('b', ['n://1', 'n://2', 'n://{id}']), ['n://1', 'n://{id}'])
    assert.deepEqual(qualified('without-resources', ['n://1']), [])
  })

  it("cannot name another server's resource", () => {
    const foreign = qualify('b/c', PAGE)
    const shown = publicUri([], 'a', foreign, true)
    assert.deepEqual([unqualify('a', shown), unqualify('b/c', shown)], [foreign, undefined])
    assert.deepEqual([unqualify('b/c', foreign), unqualify('b', foreign)], [PAGE, undefined])
  })
})
