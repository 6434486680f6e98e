/** Calls every kind of handler in every way, in one mesh. */

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { McpServer } from '@modelcontextprotocol/server'
import { InMemoryTaskStore, TasksExtension } from '@modelcontextprotocol/server/ext/tasks'
import { z } from 'zod'
import type { Payload } from '../../../protocols/envelope/message/message.ts'
import { type Agent, type Context, MeshError, type Message, type Node } from '../../../src/index.ts'
import { collect } from '../../jobs/kit.ts'
import { until } from '../../kit/until.ts'
import { RpcClient, stateOf } from '../a2a/kit.ts'
import { HTTP, Scope } from '../mcp/kit.ts'
import { legacyClient } from '../mcp/tasks/kit.ts'
import { type Gateways, serveMcp, startGateways, textsOf } from './kit.ts'

const HANDLERS = ['value', 'generator', 'receive', 'catchall', 'reply', 'parts', 'remote', 'hosted'] as const
const CALLS = [
  'request',
  'stream',
  'send',
  'replicated job',
  'HTTP request',
  'local A2A task',
  'replicated A2A task',
  'MCP call',
  'local MCP task',
  'replicated MCP task'
] as const
const WISHES = ['result', 'error', 'question', 'cancellation'] as const

type Handler = (typeof HANDLERS)[number]
type Call = (typeof CALLS)[number]
type Wish = (typeof WISHES)[number]
type Cell = { wish: Wish; id: string }
/** Resolves with the values that the caller gets, or rejects with its error. `signal` cancels the call. */
type Caller = (agent: Handler, cell: Cell, signal: AbortSignal) => Promise<unknown[]>

/** A hosted tool asks by elicitation, which has its own tests. The tool of a `receive` handler offers no tasks. */
function applies(handler: Handler, call: Call, wish: Wish): boolean {
  return handler === 'hosted' ? wish !== 'question' : handler !== 'receive' || !call.endsWith('MCP task')
}

/** The cells that differ, each with its reason. */
function expected(handler: Handler, call: Call, wish: Wish): string {
  const isRequest = call === 'request' || call === 'HTTP request'
  const isMessage = call === 'send' || call === 'replicated job'
  // A direct call chooses the kind of handler.
  if (handler === 'receive' && (isRequest || call === 'stream')) return 'ERR_NO_HANDLER'
  if (call === 'send' && ['value', 'generator', 'hosted'].includes(handler)) return 'ERR_NO_HANDLER'
  // A request has only one reply.
  if (handler === 'generator' && isRequest) return 'ERR_UNSUPPORTED'
  if (wish === 'cancellation') return 'aborted'
  // These calls deliver a message at least once, with the default retries.
  const isRetried = handler === 'receive' && (call === 'local A2A task' || call === 'MCP call')
  if (wish !== 'result') return isRetried ? `${wish} after 4 runs` : wish
  // An acknowledgement has no data. A job's result is what the handler returns.
  if (call === 'send' || (handler === 'receive' && !isMessage)) return ''
  const hasParts = handler === 'generator' || (handler === 'parts' && !isRequest && call !== 'MCP call')
  return hasParts ? 'first done' : 'done'
}

const signals = new Map<string, AbortSignal>()
const runs = new Map<string, number>()

async function work({ wish, id }: Cell, signal: AbortSignal): Promise<string> {
  runs.set(id, (runs.get(id) ?? 0) + 1)
  signals.set(id, signal)
  if (wish === 'error') throw new Error('Broken.')
  if (wish === 'question') throw new MeshError('ERR_INPUT_REQUIRED', 'Which one?')
  if (wish === 'cancellation') await once(signal, 'abort')
  return 'done'
}

/** The answer to a cancellation may arrive after the outcome of its call, so `outcomeOf` waits for both. */
const cancellations = new Map<string, Promise<unknown>>()

function cancelOnAbort({ id }: Cell, signal: AbortSignal, cancel: () => unknown): void {
  const start = () => cancellations.set(id, Promise.resolve(cancel()))
  if (signal.aborted) start()
  else signal.addEventListener('abort', start)
}

const handle = ({ data }: Message, { signal }: Context): Promise<string> => work(data as Cell, signal)

function post(url: string, body?: unknown, more: RequestInit = {}): Promise<Response> {
  const headers = { 'content-type': 'application/json', prefer: 'wait=10' }
  return fetch(url, { method: 'POST', headers, body: JSON.stringify(body), ...more })
}

async function httpWorker(url: string, name: 'reply' | 'parts', stopped: AbortSignal): Promise<void> {
  const run = async ({ id, kind, event }: Payload): Promise<unknown> => {
    const cancelled = new AbortController()
    const job = `${url}/jobs/${id}`
    const watch = async (): Promise<void> => {
      while ((await post(`${job}/extend`, undefined, { signal: stopped })).ok);
      cancelled.abort()
    }
    if (event.data.wish === 'cancellation') watch().catch(() => {})
    if (name === 'parts' && kind !== 'request') await post(`${job}/parts`, 'first')
    return work(event.data, cancelled.signal).then(
      (result) => post(`${job}/reply`, result),
      ({ message, code }) => post(`${job}/fail`, { message, code })
    )
  }
  for (;;) {
    const response = await post(`${url}/agents/${name}/jobs`, undefined, { signal: stopped })
    if (response.status === 200) run(await response.json()).catch(() => {})
  }
}

async function hostAll(scope: Scope, { join }: Gateways): Promise<void> {
  const outside = await scope.node({ logger: false, transports: HTTP, a2a: { expose: ['partner'] } })
  await outside.agent('partner', { handle: { work: handle } })
  const store = new InMemoryTaskStore()
  const url = await serveMcp(scope, () => {
    const server = new McpServer({ name: 'hosted', version: '1' }, { extensions: [new TasksExtension(store)] })
    server.registerTool('work', { inputSchema: z.looseObject({}) }, async (cell, { mcpReq }) => ({
      content: [{ type: 'text', text: await work(cell as Cell, mcpReq.signal) }]
    }))
    return server
  })
  const node = await join({
    transports: { http2: { ...HTTP.http2, workers: { anonymous: ['*'] } } },
    a2a: { agents: { remote: `${outside.endpoints[0]}/a2a/partner/` } },
    mcp: { servers: { hosted: { url } } }
  })
  await node.agent('value', { handle: { work: handle } })
  await node.agent('generator', {
    handle: {
      async *work(message, context) {
        yield 'first'
        yield await handle(message, context)
      }
    }
  })
  await node.agent('receive', { receive: { work: handle } })
  await node.agent('catchall', { receive: handle, handle: { '*': handle } })
  const stopped = scope.adopt(new AbortController(), (each) => each.abort()).signal
  for (const name of ['reply', 'parts'] as const)
    for (let i = 0; i < 2; i++) httpWorker(node.endpoints[0]!, name, stopped).catch(() => {})
}

function a2aCaller(gateway: Node): Caller {
  return async (agent, cell, signal) => {
    const client = new RpcClient(`${gateway.endpoints[0]}/a2a/${agent}`, '')
    const returnImmediately = cell.wish === 'cancellation'
    let task = await client.send([{ data: cell }], { metadata: { skill: 'work' } }, { returnImmediately })
    if (returnImmediately) {
      if (!signal.aborted) await once(signal, 'abort')
      task = await client.call('CancelTask', { id: task.id })
      assert.equal(stateOf(task), 'CANCELED')
    }
    if (task.status.message === undefined) return textsOf(task)
    const { parts, metadata } = task.status.message
    assert.equal(stateOf(task), metadata.code === 'ERR_INPUT_REQUIRED' ? 'INPUT_REQUIRED' : 'FAILED')
    throw { code: metadata.code, message: parts[0].text }
  }
}

async function mcpCaller(scope: Scope, gateway: Node, asTask: boolean): Promise<Caller> {
  const { client, tasks, start, result } = await legacyClient(scope, new URL('/mcp', gateway.endpoints[0]))
  const { tools } = await client.listTools()
  return async (agent, cell, signal) => {
    const names = [`${agent}_work`, `${agent}_request`]
    const tool = names.map((name) => tools.find((each) => each.name === name)).find(Boolean)!
    const args = tool.inputSchema.properties?.data ? { data: cell } : cell
    let outcome: Payload
    if (asTask) {
      const id = await start(tool.name, args)
      cancelOnAbort(cell, signal, async () => assert.equal((await tasks.cancelTask(id)).status, 'cancelled'))
      outcome = await result(id)
    } else outcome = await client.callTool({ name: tool.name, arguments: args }, undefined, { signal })
    const { text } = outcome.content[0]
    if (outcome.isError) throw { code: outcome._meta?.['phoenix-mesh/error']?.code, message: text }
    if (agent === 'hosted') return [text]
    return outcome.structuredContent.status === undefined ? [outcome.structuredContent.result].flat() : []
  }
}

async function callersOf(scope: Scope, { local, replicated }: Gateways): Promise<Record<Call, Caller>> {
  const agent: Agent = await local.agent('caller')
  const type = 'work'
  const message = { type, delivery: 'at-least-once', maxRetries: 0 } as const
  return {
    request: async (name, cell, signal) => [(await agent.request(name, cell, { type, signal })).data],
    stream: async (name, cell, signal) =>
      (await collect(agent.stream(name, cell, { type, signal }))).map(({ data }) => data),
    send: async (name, cell, signal) => {
      cancelOnAbort(cell, signal, () => agent.cancel(cell.id))
      await agent.send(name, cell, { ...message, id: cell.id }).catch((error) => {
        throw error.code === 'ERR_MAX_RETRIES' ? error.cause : error
      })
      return []
    },
    'replicated job': async (name, cell, signal) => {
      cancelOnAbort(cell, signal, () => local.jobs.cancel(name, cell.id))
      await agent.send(name, cell, { ...message, id: cell.id, durable: 'replicated' })
      const result = await local.jobs.result(name, cell.id)
      const updates = await collect(local.jobs.watch(name, cell.id))
      return [...updates.flatMap((each) => (each.kind === 'progress' ? [each.progress] : [])), result ?? []].flat()
    },
    'HTTP request': async (name, cell, signal) => {
      const response = await post(`${local.endpoints[0]}/agents/${name}/requests/work`, cell, { signal })
      const body: Payload = await response.json()
      if (response.ok) return [body]
      throw { code: body.code, message: body.detail }
    },
    'local A2A task': a2aCaller(local),
    'replicated A2A task': a2aCaller(replicated),
    'MCP call': await mcpCaller(scope, local, false),
    'local MCP task': await mcpCaller(scope, local, true),
    'replicated MCP task': await mcpCaller(scope, replicated, true)
  }
}

async function outcomeOf(caller: Caller, handler: Handler, wish: Wish): Promise<string> {
  const cell = { wish, id: randomUUID() }
  const abort = new AbortController()
  let outcome: string | undefined
  const ended = caller(handler, cell, abort.signal)
    .then((values) => {
      // A hosted tool's reply is its whole MCP result, in which an error is a value.
      const texts = values.map((value: Payload) => value.content?.[0].text ?? value).join(' ')
      return texts === 'Broken.' ? 'error' : texts
    })
    .catch(({ code, message }) => {
      if (/Broken\./.test(message) && [undefined, 'ERR_HANDLER'].includes(code)) return 'error'
      return /Which one\?/.test(message) && code === 'ERR_INPUT_REQUIRED' ? 'question' : String(code ?? message)
    })
    .then((text) => (outcome = text))
  if (wish === 'cancellation') await until('the handler', () => signals.has(cell.id) || outcome !== undefined)
  if (wish !== 'cancellation' || !signals.has(cell.id)) {
    const text = await ended
    return runs.get(cell.id)! > 1 ? `${text} after ${runs.get(cell.id)} runs` : text
  }
  abort.abort()
  await ended
  await cancellations.get(cell.id)
  await until(`the abort of the ${handler} handler`, () => signals.get(cell.id)!.aborted)
  return 'aborted'
}

describe('every kind of handler gives the same outcome [slow]', function () {
  this.timeout(120_000)
  const scope = new Scope()
  let callers: Record<Call, Caller>

  before(async () => {
    const gateways = await startGateways(scope)
    await hostAll(scope, gateways)
    for (const node of [gateways.local, gateways.replicated])
      await until('the agents', async () => (await node.discover({ name: HANDLERS })).length === HANDLERS.length)
    callers = await callersOf(scope, gateways)
  })
  after(() => scope.disposeAsync())

  for (const call of CALLS) {
    it(`for the call "${call}"`, async () => {
      const rows = HANDLERS.map(async (handler) => {
        const [actual, wanted]: [string[], string[]] = [[], []]
        for (const wish of WISHES.filter((each) => applies(handler, call, each))) {
          actual.push(`${handler} ${wish}: ${await outcomeOf(callers[call], handler, wish)}`)
          wanted.push(`${handler} ${wish}: ${expected(handler, call, wish)}`)
        }
        return { actual, wanted }
      })
      const table = await Promise.all(rows)
      assert.deepEqual(
        table.flatMap(({ actual }) => actual),
        table.flatMap(({ wanted }) => wanted)
      )
    })
  }
})
