import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import type { Server } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import {
  AgentCard,
  Message,
  SendMessageRequest,
  Task,
  TaskArtifactUpdateEvent,
  TaskStatusUpdateEvent
} from '@a2a-js/sdk'
import {
  ClientFactory,
  DefaultAgentCardResolver,
  JsonRpcTransportFactory,
  RestTransportFactory
} from '@a2a-js/sdk/client'
import { AgentEvent, type AgentExecutor, DefaultRequestHandler, InMemoryTaskStore } from '@a2a-js/sdk/server'
import { agentCardHandler, jsonRpcHandler, restHandler, UserBuilder } from '@a2a-js/sdk/server/express'
import * as legacy from 'a2a-sdk-v03/client'
import type { Payload } from '../../../protocols/envelope/message/message.ts'
import { createNode, type MeshError, type Node } from '../../../src/index.ts'
import { until } from '../../kit/until.ts'
import { eventsOf, messageOf, RpcClient, stateOf } from './kit.ts'

const FORM = [{ text: 'Fill this in' }, { data: { fields: ['city'] }, metadata: { form: 1 } }]
const FILE = { raw: 'AQI=', filename: 'a.png', mediaType: 'image/png' }
const LINK = { url: 'https://files.invalid/a.pdf', filename: 'a.pdf', mediaType: 'application/pdf' }
const received: Payload[] = []
let approve: () => void

/** The first text part names the behaviour. Any other message is mirrored as an artifact. */
const executor: AgentExecutor = {
  async execute({ taskId, contextId, userMessage, task }, bus) {
    const { parts, metadata, extensions, messageId } = Message.toJSON(userMessage) as Payload
    received.push({ parts, metadata, extensions, messageId })
    const say = (parts: object[]) => ({
      messageId: randomUUID(),
      role: 'ROLE_AGENT',
      contextId,
      parts,
      metadata: { by: 'agent' }
    })
    const status = (state: string, parts?: object[]) => {
      const status = { state: `TASK_STATE_${state}`, message: parts && { ...say(parts), taskId } }
      bus.publish(AgentEvent.statusUpdate(TaskStatusUpdateEvent.fromJSON({ taskId, contextId, status })))
    }
    const artifact = (artifact: object, more = {}) =>
      bus.publish(AgentEvent.artifactUpdate(TaskArtifactUpdateEvent.fromJSON({ taskId, contextId, artifact, ...more })))
    const { text } = parts[0]
    if (text === 'reply') return bus.publish(AgentEvent.message(Message.fromJSON(say([{ text: 'Hi' }, FILE]))))
    const created = { id: taskId, contextId, status: { state: 'TASK_STATE_WORKING' }, metadata: { queue: 'a' } }
    bus.publish(AgentEvent.task(task ?? Task.fromJSON(created)))
    if (text === 'ask') artifact({ artifactId: 'draft', parts: [{ text: 'Draft' }] })
    if (text === 'ask') return status('INPUT_REQUIRED', FORM)
    if (text === 'reject') return status('REJECTED', [{ data: { reason: 'policy' } }])
    if (text === 'pay') {
      const approved = new Promise<void>((resolve) => (approve = resolve))
      status('AUTH_REQUIRED', [{ text: 'Approve it' }])
      await approved
    }
    status('WORKING', [{ text: 'Thinking' }])
    if (text === 'chunks') {
      artifact({ artifactId: 'a', name: 'Answer', parts: [{ text: 'Good ' }] })
      artifact({ artifactId: 'a', parts: [{ text: 'morn' }] }, { append: true })
      artifact({ artifactId: 'a', name: 'Answer', parts: [{ text: 'Good morning' }] }, { lastChunk: true })
    } else artifact({ artifactId: 'mirror', description: 'The request', parts, metadata, extensions })
    status('COMPLETED')
  },
  async cancelTask(taskId, bus) {
    bus.publish(
      AgentEvent.statusUpdate(TaskStatusUpdateEvent.fromJSON({ taskId, status: { state: 'TASK_STATE_CANCELED' } }))
    )
  }
}

/** Removes the ids and times that each server chooses, and the history, of which servers keep different amounts. */
function comparable(value: unknown): unknown {
  const chosen = ['id', 'taskId', 'contextId', 'messageId', 'timestamp', 'history', 'final']
  return JSON.parse(JSON.stringify(value, (key, each) => (chosen.includes(key) ? undefined : each)))
}

describe('a remote A2A agent behind the mesh', () => {
  let server: Server
  let node: Node
  let urls: [direct: string, relayed: string]
  before(async () => {
    const app = createRequire(import.meta.resolve('@a2a-js/sdk'))('express')()
    server = app.listen(0, '127.0.0.1')
    await once(server, 'listening')
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
    const supportedInterfaces = ['1.0', '0.3'].flatMap((protocolVersion) =>
      ['JSONRPC', 'HTTP+JSON'].map((protocolBinding) => ({ url, protocolBinding, protocolVersion }))
    )
    const card = AgentCard.fromJSON({
      name: 'partner',
      version: '1',
      supportedInterfaces,
      capabilities: { streaming: true }
    })
    const requestHandler = new DefaultRequestHandler(card, new InMemoryTaskStore(), executor)
    const options = { requestHandler, userBuilder: UserBuilder.noAuthentication, legacyCompat: { enabled: true } }
    app.use('/.well-known/agent-card.json', agentCardHandler({ ...options, agentCardProvider: requestHandler }))
    app.post('/', jsonRpcHandler(options))
    app.use(restHandler(options))
    const a2a = { agents: { partner: url }, expose: ['partner'] }
    node = await createNode({ logger: false, transports: { http2: { listen: '127.0.0.1:0' } }, a2a })
    urls = [url, `${node.endpoints[0]}/a2a/partner/`]
  })
  after(async () => {
    await node.stop({ drain: false })
    server.closeAllConnections()
    server.close()
  })

  const rpc = (url: string) => new RpcClient(url, '')

  /** Holds a conversation directly and through the mesh, and compares what the client and the agent have seen. */
  async function compare(converse: (url: string) => Promise<unknown>): Promise<void> {
    const seen = []
    for (const url of urls) seen.push([comparable(await converse(url)), received.splice(0)])
    assert.deepEqual(seen[1], seen[0])
  }

  for (const Factory of [JsonRpcTransportFactory, RestTransportFactory]) {
    it(`answers like the agent itself, with ${Factory.name}`, async () => {
      const factory = new ClientFactory({ transports: [new Factory()], cardResolver: new DefaultAgentCardResolver() })
      for (const text of ['reply', 'reject', 'chunks', 'ask']) {
        await compare(async (url) => {
          const client = await factory.createFromUrl(url)
          const request = (messageId: string, parts: object[], taskId = '') =>
            SendMessageRequest.fromJSON(messageOf(parts, { messageId: `${Factory.name} ${text} ${messageId}`, taskId }))
          const task = (await client.sendMessage(request('1', [{ text }]))) as Task
          const events = await Array.fromAsync(client.sendMessageStream(request('2', [{ text }])))
          return [task, events, text === 'ask' && (await client.sendMessage(request('3', [FILE, LINK], task.id)))]
        })
      }
    })
  }

  for (const Factory of [legacy.JsonRpcTransportFactory, legacy.RestTransportFactory]) {
    it(`answers a 0.3 client like the agent itself, with ${Factory.name}`, async () => {
      for (const text of ['reply', 'reject', 'chunks', 'ask']) {
        await compare(async (url) => {
          const client = await new legacy.ClientFactory({ transports: [new Factory()] }).createFromUrl(url)
          const parts = [{ kind: 'text' as const, text }]
          const messageId = `0.3 ${Factory.name} ${text}`
          return client.sendMessage({
            message: { kind: 'message', messageId, role: 'user', parts, metadata: { a: 1 } }
          })
        })
      }
    })
  }

  it('passes random parts, metadata and extra fields [slow]', async () => {
    let seed = 30
    const below = (limit: number): number => (seed = (seed * 48_271) % 2_147_483_647) % limit
    const pick = <T>(values: readonly T[]): T => values[below(values.length)]!
    const object = (depth = 2): object =>
      Object.fromEntries(
        Array.from({ length: 1 + below(3) }, () => [pick(['a', 'é😀', '$ref', 'url', '']), value(depth)])
      )
    const value = (depth: number): unknown =>
      depth > 0 && below(2)
        ? pick([object(depth - 1), [value(depth - 1)]])
        : pick([null, 0, -1.5, true, '', 'x'.repeat(2_500)])
    const extras = (): object => ({ ...(below(2) && { metadata: object() }), [`x${below(9)}`]: value(1) })
    for (let round = 0; round < 30; round++) {
      const content = () =>
        pick([{ text: 'a', mediaType: 'text/html' }, { data: object() }, { data: [1] }, { raw: 'AQ==' }, FILE, LINK])
      const parts = Array.from({ length: 1 + below(3) }, () => ({ ...content(), ...extras() }))
      const request = { ...messageOf(parts, { ...extras(), extensions: [`urn:${round}`] }), ...extras() }
      await compare((url) => rpc(url).call('SendMessage', request))
    }
  })

  it('continues after an authorization that is given elsewhere', async () => {
    const request = messageOf('pay')
    await compare(async (url) => {
      const asked = await rpc(url).call('SendMessage', request)
      const subscription = await rpc(url).post('SubscribeToTask', { id: asked.id })
      approve()
      return [asked, await eventsOf(subscription)]
    })
  })

  it('cancels a remote task that waits for input', async () => {
    const client = rpc(urls[1])
    const { id } = await client.send('ask')
    assert.equal(stateOf(await client.call('CancelTask', { id })), 'CANCELED')
    const direct = await rpc(urls[0]).call('ListTasks', { status: 'TASK_STATE_CANCELED' })
    assert.equal(direct.totalSize, 1)
  })

  it('gives a mesh caller files, questions and each piece of text once', async () => {
    const caller = await node.agent('caller')
    const stream = async (data: unknown, subject?: string) =>
      (await Array.fromAsync(caller.stream('partner', data, { type: 'stream', subject }))).map(({ data }) => data)
    assert.deepEqual(await stream('chunks'), ['Good ', 'morn', 'ing'])
    const question: MeshError = await stream('ask', 'trip').catch((error) => error)
    assert.deepEqual([question.code, question.details?.data], ['ERR_INPUT_REQUIRED', { fields: ['city'] }])
    const file = { bytes: Uint8Array.of(1, 2), filename: 'a.png', mediaType: 'image/png' }
    assert.deepEqual(await stream([file, LINK], 'trip'), [file, LINK])
    await caller.request('partner', 'a', {
      id: 'order-7',
      extensions: { a2arequest: '{"message":{"metadata":{"b":1}}}' }
    })
    assert.partialDeepStrictEqual(received.at(-1), { messageId: 'order-7', metadata: { b: 1 } })

    await assert.rejects(caller.request('partner', 'pay', { subject: 'bill' }), { code: 'ERR_AUTH_REQUIRED' })
    const { contextId } = (await rpc(urls[0]).call('ListTasks', { status: 'TASK_STATE_AUTH_REQUIRED' })).tasks[0]
    approve()
    await until(
      'the payment',
      async () => stateOf((await rpc(urls[0]).call('ListTasks', { contextId })).tasks[0]) === 'COMPLETED'
    )
    assert.equal((await caller.request('partner', 'done', { subject: 'bill' })).data, 'pay')
    assert.deepEqual(received.splice(0).at(-1).parts, [{ text: 'pay' }])
  })

  it('has a card at the root, and refuses other content types like the agent itself', async () => {
    const card = (await (await fetch(`${node.endpoints[0]}/.well-known/agent-card.json`)).json()) as Payload
    assert.equal(`${card.url}/`, urls[1])
    for (const path of ['', 'message:send']) {
      await compare(async (url) => {
        const headers = { 'content-type': 'text/plain', 'a2a-version': '1.0' }
        const response = await fetch(url + path, { method: 'POST', headers, body: '{}' })
        return [response.status, { ...((await response.json()) as Payload).error, message: undefined }]
      })
    }
  })
})
