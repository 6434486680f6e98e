import assert from 'node:assert/strict'
import { Client as LegacyClient } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { toStandardJsonSchema } from '@valibot/to-json-schema'
import { type } from 'arktype'
import * as v from 'valibot'
import { z } from 'zod'
import { type AgentContract, defineAgent, type Message } from '../../../src/index.ts'
import { HTTP, INFO, MODERN, Scope, urlOf } from './kit.ts'
import { legacyClient, modernClient } from './tasks/kit.ts'

type Schema = NonNullable<AgentContract['requests']>[string]['output']

const User = z.object({ name: z.string() }).meta({ id: 'User' })
const Other = z.object({ age: z.number() }).meta({ id: 'User' })
const Tree: z.ZodType = z.object({ children: z.array(z.lazy(() => Tree)) })
const at = new Date(0)
const count = z.string().transform(Number)
const valibot = toStandardJsonSchema(
  v.object({ at: v.date(), n: v.pipe(v.string(), v.transform(Number)), note: v.undefinedable(v.string()) })
)
const arktype = type({ at: 'Date', big: 'bigint', n: 'string.numeric.parse', unit: 'string = "m"' })

/** An output schema, a reply that it allows, and one that it does not. */
const REPLIES: Record<string, [Schema, unknown, unknown]> = {
  extra: [z.object({ id: z.number() }), { id: 1, more: 2 }, { id: 'x' }],
  strict: [z.strictObject({ id: z.number() }), { id: 1 }, { id: 1, more: 2 }],
  defaults: [z.object({ id: z.number(), unit: z.string().default('m'), n: count }), { id: 1, n: 1 }, { n: 1 }],
  tagged: [z.object({ at: z.date(), b: z.instanceof(Uint8Array) }), { at, b: new Uint8Array(1) }, { at: 1, b: 1 }],
  date: [z.date(), at, 1],
  absent: [User.optional(), undefined, 1],
  holes: [z.array(z.string().optional()), ['a', undefined], [1]],
  tuple: [z.tuple([z.string(), z.number()]), ['a', 1], ['a', 1, 2]],
  rules: [z.object({ p: z.number().multipleOf(0.01), s: z.string().regex(/^a$/i) }), { p: 0.07, s: 'A' }, {}],
  names: [z.object({ a: User, b: Other }), { a: { name: 'a', x: 1 }, b: { age: 1 } }, { a: {}, b: {} }],
  tree: [Tree, { children: [{ children: [], x: 1 }] }, { children: [1] }],
  valibot: [valibot, { at, n: 1, note: undefined }, { at: 1, n: 1 }],
  arktype: [arktype, { at, big: 1n, n: 1, x: 1 }, { at: 1, big: 1n, n: 1 }]
}

describe("an agent's schemas and files over MCP", () => {
  let scope: Scope
  beforeEach(() => void (scope = new Scope()))
  afterEach(() => scope.disposeAsync())

  async function serve(contract: Omit<AgentContract, 'name'>, handle: object) {
    const node = await scope.node({ transports: HTTP, mcp: { expose: ['a'] } })
    await node.agent(defineAgent({ name: 'a', ...contract }), { handle } as never)
    const client = await scope.client(node)
    const { tools } = await client.listTools()
    return { node, client, tools }
  }

  it('let both clients accept exactly the replies that the validator allows [slow]', async () => {
    const requests = Object.fromEntries(Object.entries(REPLIES).map(([name, [output]]) => [name, { output }]))
    const { node, client } = await serve(
      { requests },
      { '*': ({ type, data }: Message<{ i: number }>) => REPLIES[type]![data.i] }
    )
    const legacy = scope.adopt(new LegacyClient(INFO), (each) => each.close())
    await legacy.connect(new StreamableHTTPClientTransport(urlOf(node)) as never)
    await legacy.listTools()
    for (const each of [client, legacy]) {
      for (const name of Object.keys(REPLIES)) {
        assert.ok(!(await each.callTool({ name: `a_${name}`, arguments: { i: 1 } })).isError, name)
        await assert.rejects(each.callTool({ name: `a_${name}`, arguments: { i: 2 } }), /output schema/, name)
      }
    }
  })

  it('wrap a result for a 2025 client unless its schema describes a plain object [slow]', async () => {
    const user = { name: 'Ada' }
    const plain = z.object({ name: z.string() })
    const Chain: z.ZodType = z.object({ name: z.string(), next: z.lazy(() => Chain) }).optional()
    const shapes: Record<string, [Schema, unknown, unknown]> = {
      plain: [plain, user, user],
      named: [User, user, { result: user }],
      nullable: [plain.nullable(), user, { result: user }],
      optional: [plain.optional(), user, user],
      absent: [plain.optional(), undefined, { result: null }],
      chain: [Chain, { ...user, next: user }, { ...user, next: user }],
      caught: [plain.catch(user), user, user],
      date: [z.date(), at, { result: { $date: at.toISOString() } }],
      union: [type({ name: 'string' }).or({ at: 'Date' }), user, { result: user }]
    }
    const requests = Object.fromEntries(Object.entries(shapes).map(([name, [output]]) => [name, { output }]))
    const { node } = await serve({ requests }, { '*': ({ type }: Message) => shapes[type]![1] })
    const { client, start, result } = await legacyClient(scope, urlOf(node))
    const modern = await scope.client(node, MODERN)
    assert.doesNotMatch(JSON.stringify([await client.listTools(), await modern.listTools()]), /x-bare-object/)
    for (const [name, [, , expected]] of Object.entries(shapes)) {
      assert.deepEqual((await client.callTool({ name: `a_${name}` })).structuredContent, expected, name)
      assert.deepEqual((await result(await start(`a_${name}`))).structuredContent, expected, name)
    }
    assert.equal((await modern.callTool({ name: 'a_absent' })).structuredContent, null)
  })

  it('give a task the same result as a plain call', async () => {
    const image = { bytes: new Uint8Array([1, 2, 3]), mediaType: 'image/png' }
    const link = { url: 'https://example.test/a', filename: 'a' }
    const { node, client } = await serve(
      { requests: { report: { input: User } } },
      {
        report: ({ data }: Message) => ({ data, image }),
        image: () => image,
        link: () => link,
        *parts() {
          yield image
        }
      }
    )
    const [legacy, modern] = [await legacyClient(scope, urlOf(node)), await modernClient(scope, node)]
    const types = { a_report: 'text image', a_image: 'image', a_link: 'text resource_link', a_parts: 'image text' }
    const args = { name: 'Ada' }
    for (const [name, expected] of Object.entries(types)) {
      const plain = await legacy.client.callTool({ name, arguments: args })
      const { _meta, ...result } = await legacy.result(await legacy.start(name, args))
      assert.deepEqual(result, plain, name)
      assert.equal(result.content.map(({ type }) => type).join(' '), expected)
      assert.match(JSON.stringify(result.structuredContent), /AQID|example\.test/)
      const { content, structuredContent } = await client.callTool({ name, arguments: args })
      const task = await modern.finish(await modern.start(name, args))
      assert.partialDeepStrictEqual(task, { result: { content, structuredContent } })
    }
  })

  it('take named objects and unions as arguments', async () => {
    const echo = ({ data }: Message): unknown => data
    const requests = {
      named: { input: User },
      union: { input: User.or(Other) },
      text: { input: z.string().optional() }
    }
    const { client, tools } = await serve({ requests }, { named: echo, union: echo, text: echo })
    const shapes = tools.map(({ inputSchema }) => [Object.keys(inputSchema.properties!), inputSchema.required])
    assert.deepEqual(shapes, [
      [['name'], ['name']],
      [['name', 'age'], []],
      [['input'], []]
    ])
    for (const name of ['a_named', 'a_union'])
      assert.deepEqual((await client.callTool({ name, arguments: { name: 'Ada' } })).structuredContent, { name: 'Ada' })
  })

  it('become whole components in OpenAPI', async () => {
    const requests = { x: { input: User, output: z.object({ user: User, at: z.date() }) }, y: { input: Other } }
    const { node } = await serve({ requests }, { x: () => 1, y: () => 1 })
    const text = await (await fetch(`${node.endpoints[0]}/openapi.json`)).text()
    const { components, paths } = JSON.parse(text)
    assert.doesNotMatch(text, /\$defs/)
    assert.deepEqual([components.schemas.User.required, components.schemas.User2.required], [['name'], ['age']])
    assert.deepEqual(paths['/agents/a/requests/x'].post.responses[200].content['application/json'].schema.properties, {
      user: { $ref: '#/components/schemas/User' },
      at: { type: 'string', format: 'date-time' }
    })
  })

  it('give files as content blocks, without their bytes in the text', async () => {
    const bytes = new Uint8Array([1, 2, 3])
    const image = { bytes, mediaType: 'image/png' }
    const output = z.object({ bytes: z.instanceof(Uint8Array), mediaType: z.string() })
    const link = { url: 'https://example.test/a', filename: 'a' }
    const { client } = await serve(
      { streams: { parts: { output } } },
      {
        list: () => ['see', image, { bytes, filename: 'a.wav' }, link],
        report: () => ({ title: 't', file: { bytes, filename: 'a.pdf' } }),
        *parts() {
          yield image
        }
      }
    )
    const types = { a_list: 'text image audio resource_link', a_report: 'text resource', a_parts: 'image text' }
    for (const [name, expected] of Object.entries(types)) {
      const { content } = await client.callTool({ name })
      assert.equal(content.map(({ type }) => type).join(' '), expected)
      assert.match(JSON.stringify(content), /AQID/)
      assert.doesNotMatch(JSON.stringify(content.filter(({ type }) => type === 'text')), /AQID/)
    }
  })
})
