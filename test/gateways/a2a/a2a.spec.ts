import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { cp } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { ListTasksRequest, SendMessageRequest, type Task, TaskState } from '@a2a-js/sdk'
import {
  type Client,
  ClientFactory,
  DefaultAgentCardResolver,
  JsonRpcTransportFactory,
  RestTransportFactory
} from '@a2a-js/sdk/client'
import * as errors from '@a2a-js/sdk/errors'
import * as legacy from 'a2a-sdk-v03/client'
import { z } from 'zod'
import { createNode, defineAgent, MeshError, type Node, type NodeOptions } from '../../../src/index.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { until } from '../../kit/until.ts'

const tokens = { alice: 'alice-0123456789abcdef', bob: 'bob-0123456789abcdef' }
const contract = defineAgent({
  name: 'helper',
  description: 'Helps',
  requests: { echo: {}, book: {}, fail: {}, trace: {}, strict: { input: z.object({ n: z.number() }) } },
  streams: { slow: {}, endless: {} },
  messages: { note: {} }
})

/** Calls of `slow` and `note` in progress, by their data. */
const running = new Map<string, { finish(): void; signal: AbortSignal }>()

async function host(node: Node): Promise<void> {
  const hold = (key: string, signal: AbortSignal) =>
    new Promise<void>((finish) => {
      running.set(key, { finish, signal })
      signal.addEventListener('abort', () => finish())
    })
  await node.agent(contract, {
    handle: {
      echo: ({ data }) => data,
      strict: () => 1,
      trace: ({ trace }) => trace?.traceparent,
      fail: () => Promise.reject(Object.assign(new Error('no stock'), { code: 'E_STOCK' })),
      book: ({ data, extensions }) => {
        if (extensions?.a2aturn === 1) throw new MeshError('ERR_INPUT_REQUIRED', 'Which city?')
        return `booked ${data}`
      },
      async *slow({ data }, { signal }) {
        yield 'a'
        await hold(data, signal)
        yield 'b'
      },
      *endless() {
        for (;;) yield 'x'.repeat(500)
      }
    },
    receive: { note: ({ data }, { signal }) => hold(data, signal) }
  })
}

async function started(key: string): Promise<{ finish(): void; signal: AbortSignal }> {
  await until('the handler', () => running.has(key))
  return running.get(key)!
}

const serve = (options: NodeOptions = {}) =>
  createNode({
    ...options,
    transports: { http2: { listen: '127.0.0.1:0', tokens } },
    a2a: { expose: ['helper'], ...options.a2a }
  })
const urlOf = (node: Node) => `${node.endpoints[0]}/a2a/helper/`
const fetchAs =
  (caller: keyof typeof tokens): typeof fetch =>
  (input, init) =>
    fetch(input, { ...init, headers: { ...init?.headers, authorization: `Bearer ${tokens[caller]}` } })

function connect(node: Node, caller: keyof typeof tokens = 'alice', rest = false): Promise<Client> {
  const options = { fetchImpl: fetchAs(caller) }
  const transports = [rest ? new RestTransportFactory(options) : new JsonRpcTransportFactory(options)]
  return new ClientFactory({ transports, cardResolver: new DefaultAgentCardResolver(options) }).createFromUrl(
    urlOf(node)
  )
}

const request = (skill: string, part: object, fields = {}, configuration = {}) =>
  SendMessageRequest.fromJSON({
    message: { messageId: randomUUID(), role: 'ROLE_USER', parts: [part], metadata: { skill }, ...fields },
    configuration
  })
const send = (client: Client, ...given: Parameters<typeof request>) =>
  client.sendMessage(request(...given)) as Promise<Task>
const begin = (client: Client, text: string, skill = 'slow') =>
  send(client, skill, { text }, {}, { returnImmediately: true })
const ref = ({ id }: Task) => ({ id, tenant: '', metadata: undefined })
const valuesOf = (task: Task) => task.artifacts.flatMap(({ parts }) => parts.map(({ content }) => content?.value))
const outcomeOf = ({ status }: Task) =>
  `${TaskState[status!.state].slice(11)} ${status?.message?.metadata?.code ?? ''}`.trim()

describe('the A2A bridge', () => {
  let gateway: Node
  let worker: Node
  before(async () => {
    gateway = await serve()
    worker = await createNode({
      bootstrap: gateway.multiaddrs,
      authority: [
        { effect: 'allow', action: '*', from: '*', to: '*' },
        { effect: 'deny', action: 'request', from: 'bob', to: 'helper', type: 'book' }
      ]
    })
    await worker.ready()
    await host(worker)
    await worker.agent('hidden', { handle: { a: () => 1 } })
  })
  beforeEach(() => running.clear())
  after(() => Promise.all([gateway.stop({ drain: false }), worker.stop({ drain: false })]))

  it('prefers the only request handler to a catch-all receiver if no skill is named', async () => {
    await using node = await serve()
    await node.agent('helper', { handle: { greet: ({ data }) => `hello ${data}` }, receive: () => {} })
    const client = await connect(node)
    assert.deepEqual(valuesOf(await send(client, '', { text: 'Ada' }, { metadata: undefined })), ['hello Ada'])
    assert.deepEqual(valuesOf(await send(client, '*', { text: 'Ada' })), [])
  })

  for (const rest of [false, true]) {
    describe(rest ? 'over REST' : 'over JSON-RPC', () => {
      let client: Client
      before(async () => {
        client = await connect(gateway, 'alice', rest)
      })

      it('carries values, errors and traces [fast]', async () => {
        const data = { at: { $date: '2026-01-01T00:00:00.000Z' }, text: 'x'.repeat(200_000) }
        assert.deepEqual(valuesOf(await send(client, 'echo', { data })), [data])
        assert.equal(outcomeOf(await send(client, 'fail', { text: '' })), 'FAILED E_STOCK')
        assert.equal(outcomeOf(await send(client, 'strict', { text: '' })), 'REJECTED ERR_VALIDATION')
        await assert.rejects(send(client, '', { text: '' }), /"skill".*"echo"/)
        const push = { taskPushNotificationConfig: { url: urlOf(gateway) } }
        await assert.rejects(send(client, 'echo', { text: '' }, {}, push), errors.PushNotificationNotSupportedError)
        const serviceParameters = { traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01` }
        const traced = await client.sendMessage(request('trace', { text: '' }), { serviceParameters })
        assert.match(valuesOf(traced as Task)[0], /^00-a{32}-/)
      })

      it('keeps large integers and text exact, and refuses malformed parts', async () => {
        const post = async (parts: string, encoding: BufferEncoding = 'utf-8'): Promise<string> => {
          const params = `{"message":{"messageId":"1","metadata":{"skill":"echo"},"parts":${parts}}}`
          const body = rest ? params : `{"jsonrpc":"2.0","id":1,"method":"SendMessage","params":${params}}`
          const response = await fetchAs('alice')(urlOf(gateway) + (rest ? 'message:send' : ''), {
            method: 'POST',
            headers: { 'content-type': `application/json; charset=${encoding}`, 'a2a-version': '1.0' },
            body: Buffer.from(body, encoding)
          })
          return response.text()
        }
        assert.match(await post('[{"data":[9007199254740993]}]'), /"artifacts".*"0x20000000000001".*"history"/)
        assert.match(await post('[{"text":"é"}]'), /"artifacts".*"text":"é".*"history"/)
        assert.match(await post('[{"text":"é"}]', 'latin1'), /"error".*not valid UTF-8/)
        assert.match(await post('"a"'), /"error".*must be a list/)
        assert.match(await post('[{"text":{}}]'), /"error".*not a string/)
        assert.match(await post('[{"raw":"a!"}]'), /"error".*not base64/)
        assert.match(await post('[{"file":{"bytes":"AQ=="}}]'), /"error".*needs one of/)
      })

      it('resumes a stream after a disconnect, without a gap or a repeat', async () => {
        const leave = new AbortController()
        const events = client.sendMessageStream(request('slow', { text: 'k' }), { signal: leave.signal })
        const task = (await events.next()).value?.payload?.value as Task
        assert.equal((await events.next()).value?.payload?.$case, 'artifactUpdate')
        leave.abort()
        const call = await started('k')
        const seen = []
        for await (const { payload } of client.resubscribeTask(ref(task))) {
          call.finish()
          if (payload?.$case === 'task') seen.push(...valuesOf(payload.value))
          if (payload?.$case === 'artifactUpdate') seen.push(payload.value.artifact?.parts[0]?.content?.value)
          if (payload?.$case === 'statusUpdate') seen.push(payload.value.status?.state)
        }
        assert.deepEqual(seen, ['a', 'b', TaskState.TASK_STATE_COMPLETED])
        await assert.rejects(client.cancelTask(ref(task)), errors.TaskNotCancelableError)
      })

      it('lets only the owner see or cancel a task', async () => {
        const bob = await connect(gateway, 'bob', rest)
        for (const skill of ['slow', 'note']) {
          const task = await begin(client, skill, skill)
          const { signal } = await started(skill)
          await assert.rejects(bob.getTask(ref(task)), errors.TaskNotFoundError)
          await assert.rejects(bob.cancelTask(ref(task)), errors.TaskNotFoundError)
          await assert.rejects(bob.resubscribeTask(ref(task)).next(), /not found/)
          assert.equal(outcomeOf(await client.cancelTask(ref(task))), 'CANCELED')
          await until('the abort', () => signal.aborted)
        }
        assert.deepEqual((await bob.listTasks(ListTasksRequest.fromJSON({}))).tasks, [])
      })

      it('asks for input, and lists tasks in pages', async () => {
        const asked = await send(client, 'book', { text: 'hotel' })
        const { id: taskId, contextId } = asked
        assert.equal(asked.status?.message?.parts[0]?.content?.value, 'Which city?')
        assert.deepEqual(valuesOf(await send(client, '', { text: 'Oslo' }, { taskId })), ['booked Oslo'])
        await assert.rejects(send(client, '', { text: 'Rome' }, { taskId }), errors.UnsupportedOperationError)
        const other = await send(client, 'echo', { text: '' }, { contextId })
        const page = (pageToken = '') =>
          client.listTasks(ListTasksRequest.fromJSON({ contextId, pageSize: 1, pageToken }))
        const first = await page()
        const second = await page(first.nextPageToken)
        assert.deepEqual([...first.tasks, ...second.tasks].map(({ id }) => id).sort(), [taskId, other.id].sort())
        assert.equal(second.nextPageToken, '')
      })

      it('serves the 0.3 client', async () => {
        const options = { fetchImpl: fetchAs('alice') }
        const transports = [
          rest ? new legacy.RestTransportFactory(options) : new legacy.JsonRpcTransportFactory(options)
        ]
        const cardResolver = new legacy.DefaultAgentCardResolver(options)
        const old = await new legacy.ClientFactory({ transports, cardResolver }).createFromUrl(urlOf(gateway))
        const message = (skill: string, fields = {}): Parameters<typeof old.sendMessage>[0] => ({
          message: {
            kind: 'message',
            messageId: randomUUID(),
            role: 'user',
            parts: [{ kind: 'text', text: 'k' }],
            metadata: { skill },
            ...fields
          }
        })
        const asked = await old.sendMessage(message('book'))
        assert(asked.kind === 'task' && asked.status.state === 'input-required')
        const kinds = []
        for await (const { kind } of old.sendMessageStream(message('book', { taskId: asked.id }))) kinds.push(kind)
        assert.deepEqual(kinds, ['task', 'artifact-update', 'status-update'])
        assert.deepEqual((await old.getTask({ id: asked.id })).artifacts?.[0]?.parts, [
          { kind: 'text', text: 'booked k' }
        ])
        const { id } = await begin(client, 'k')
        const states = []
        for await (const event of old.resubscribeTask({ id })) {
          if (event.kind === 'task') await old.cancelTask({ id })
          if ('status' in event) states.push(event.status.state)
        }
        assert.deepEqual(states, ['working', 'canceled'])
      })
    })
  }

  it('applies authentication, expose and access rules, and refuses bad requests', async () => {
    const cardUrl = `${urlOf(gateway)}.well-known/agent-card.json`
    const alice = fetchAs('alice')
    assert.equal((await fetch(cardUrl)).status, 401)
    assert.equal((await alice(cardUrl.replace('helper', 'hidden'))).status, 404)
    assert.equal((await alice(`${urlOf(gateway)}nothing`)).status, 404)
    assert.equal((await alice(`${urlOf(gateway)}message:send`, { method: 'POST', body: '{' })).status, 400)
    const headers = { 'content-type': 'application/json' }
    assert.match(await (await alice(urlOf(gateway), { method: 'POST', headers, body: '{' })).text(), /-32700/)
    const listed = await alice(`${urlOf(gateway)}tasks`, { headers: { 'a2a-version': '1.0' } })
    assert.equal(listed.headers.get('content-type'), 'application/a2a+json')
    const bob = await connect(gateway, 'bob')
    const { skills, capabilities, securitySchemes } = await bob.getAgentCard()
    assert.deepEqual([capabilities?.pushNotifications, Object.keys(securitySchemes)], [false, ['bearer']])
    assert.equal(skills.map(({ id }) => id).join(), 'echo,fail,trace,strict,slow,endless,note')
    await assert.rejects(send(bob, 'book', { text: '' }), errors.RequestMalformedError)
    await assert.rejects(createNode({ a2a: { expose: ['a'] } }), {
      code: 'ERR_CONFIG',
      message: /transports.http2.listen/
    })
  })

  it('bounds tasks in number, size and age', async () => {
    await using node = await serve({ a2a: { maxTasks: 3 }, limits: { messageBytes: 4_096 } })
    await host(node)
    const [alice, bob] = await Promise.all([connect(node), connect(node, 'bob')])
    const quiet = await send(bob, 'echo', { text: 'kept' })
    const large = await send(alice, 'endless', { text: '' })
    assert.equal(outcomeOf(large), 'FAILED ERR_LIMIT')
    for (let i = 0; i < 3; i++) await send(alice, 'echo', { text: '' })
    await assert.rejects(alice.getTask(ref(large)), errors.TaskNotFoundError)
    for (const key of 'ab') await begin(alice, key)
    await assert.rejects(begin(alice, 'c'), /a2a.maxTasks/)
    assert.deepEqual(valuesOf(await bob.getTask(ref(quiet))), ['kept'])
    await node.stop({ drain: false })

    await using brief = await serve({ a2a: { taskTtl: '100ms' } })
    await host(brief)
    const client = await connect(brief)
    assert.equal(outcomeOf(await send(client, 'slow', { text: 'k' })), 'FAILED ERR_TIMEOUT')
    await until('expiry', async () => (await client.listTasks(ListTasksRequest.fromJSON({}))).totalSize === 0)
  })

  it('keeps tasks across a drain and a crash', async () => {
    await using folder = await temporaryFolder()
    const [drained, crashed] = [join(folder.path, 'a'), join(folder.path, 'b')]
    await using first = await serve({ dataDir: drained })
    await host(first)
    const before = await connect(first)
    const asked = await send(before, 'book', { text: '' })
    const working = await begin(before, 'k')
    const call = await started('k')
    // A copy of a running node's folder is what a crash would leave.
    await cp(drained, crashed, { recursive: true, filter: (path) => !/lock|sock/.test(path.slice(drained.length)) })
    const stopping = first.stop()
    call.finish()
    await stopping
    for (const [dataDir, outcome] of [
      [drained, 'COMPLETED'],
      [crashed, 'FAILED ERR_STOPPED']
    ]) {
      await using node = await serve({ dataDir })
      await host(node)
      const client = await connect(node)
      assert.equal(outcomeOf(await client.getTask(ref(working))), outcome)
      assert.deepEqual(valuesOf(await send(client, '', { text: 'Oslo' }, { taskId: asked.id })), ['booked Oslo'])
    }
  })

  it('calls a remote agent by name', async () => {
    await using node = await createNode({ a2a: { agents: { partner: { url: urlOf(gateway), token: tokens.alice } } } })
    const caller = await node.agent('caller')
    assert.equal((await caller.discover({ type: 'book' }))[0]?.description, 'Helps')
    for (const data of ['', 0, [1], Uint8Array.of(1, 2), new Map([[1n, new Date(5)]])]) {
      assert.deepEqual((await caller.request('partner', data, { type: 'echo' })).data, data)
    }
    await assert.rejects(caller.request('partner', '', { type: 'fail' }), { code: 'E_STOCK' })
    await assert.rejects(caller.request('partner', '', { type: 'unknown' }), { code: 'ERR_INVALID_MESSAGE' })
    const trip = { type: 'book', subject: 'trip' }
    await assert.rejects(caller.request('partner', '', trip), { code: 'ERR_INPUT_REQUIRED', message: 'Which city?' })
    assert.equal((await caller.request('partner', 'Oslo', trip)).data, 'booked Oslo')
    const joined = caller.request('partner', 'whole', { type: 'slow' })
    await started('whole').then((call) => call.finish())
    assert.equal((await joined).data, 'ab')
    for await (const { data } of caller.stream('partner', 'k', { type: 'slow.stream' })) {
      assert.equal(data, 'a')
      await started('k')
      break
    }
    await until('the remote cancellation', () => running.get('k')!.signal.aborted)
  })

  for (const streaming of [false, true]) {
    it(`keeps the large integers in a remote agent's ${streaming ? 'events' : 'response'}`, async () => {
      const server = createServer(async (incoming, response) => {
        response.setHeader('connection', 'close')
        if (incoming.method === 'GET') {
          const supportedInterfaces = [{ url, protocolBinding: 'JSONRPC', protocolVersion: '1.0' }]
          return response.end(JSON.stringify({ name: 'ids', supportedInterfaces, capabilities: { streaming } }))
        }
        const { id } = (await json(incoming)) as { id: number }
        const message = '{"messageId":"1","parts":[{"data":["é\u2028",9007199254740993]}]}'
        const body = `{"jsonrpc":"2.0","id":${id},"result":{"message":${message}}}`
        response.setHeader('content-type', streaming ? 'text/event-stream' : 'application/json')
        for (const byte of Buffer.from(streaming ? `data: ${body}\r\n\r\n` : body)) response.write(Buffer.of(byte))
        return response.end()
      })
      await using _listening = server.listen(0, '127.0.0.1')
      await once(server, 'listening')
      const url: string = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
      await using node = await createNode({ a2a: { agents: { ids: url } } })
      const { data } = await (await node.agent('caller')).request('ids', '', { timeout: 60_000 })
      assert.deepEqual(data, ['é\u2028', 9007199254740993n])
    })
  }

  it('polls a 0.3 agent that starts late, and stays on the configured origin', async () => {
    let up = false
    const server = createServer(async (incoming, response) => {
      response.writeHead(up || incoming.url === '/moved.json' ? 200 : 503, {
        'content-type': 'application/json',
        connection: 'close'
      })
      if (incoming.method === 'GET') {
        const card = {
          name: 'old',
          description: '',
          version: '1',
          protocolVersion: '0.3.0',
          capabilities: {},
          skills: [],
          defaultInputModes: [],
          defaultOutputModes: []
        }
        return response.end(JSON.stringify({ ...card, url: incoming.url === '/moved.json' ? urlOf(gateway) : url }))
      }
      const { id, method } = (await json(incoming)) as { id: number; method: string }
      const artifacts = method === 'tasks/get' ? [{ artifactId: 'a', parts: [{ kind: 'text', text: 'done' }] }] : []
      const status = { state: method === 'tasks/get' ? 'completed' : 'working' }
      return response.end(
        JSON.stringify({ jsonrpc: '2.0', id, result: { kind: 'task', id: 't', contextId: 'c', status, artifacts } })
      )
    })
    await using _listening = server.listen(0, '127.0.0.1')
    await once(server, 'listening')
    const url: string = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    await using node = await createNode({ a2a: { agents: { old: url, moved: `${url}/moved.json` } } })
    const caller = await node.agent('caller')
    await assert.rejects(caller.request('old', 'hi'), { code: 'ERR_HTTP', message: /503/ })
    up = true
    assert.equal((await caller.request('old', 'hi')).data, 'done')
    await assert.rejects(caller.request('moved', 'hi'), { code: 'ERR_CONFIG' })
  })
})
