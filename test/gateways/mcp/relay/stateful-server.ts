/** A 2025 server on stdio that keeps state, asks questions, logs and reports updates. */

import { createInterface } from 'node:readline'

// biome-ignore lint/suspicious/noExplicitAny: JSON-RPC parameters
type Json = any

const send = (message: object): void => console.log(JSON.stringify({ jsonrpc: '2.0', ...message }))
const log = (level: string, data: string): void => send({ method: 'notifications/message', params: { level, data } })
const answers = new Map<number, (response: Json) => void>()
const gates = new Map<string, PromiseWithResolvers<void>>()
const subscribed = new Set<string>()
const state = { pid: process.pid, value: null, waiting: 0, cancelled: 0, declared: [] as string[], firstRoots: null }
let nextId = 0

function ask(method: string, params?: object): Promise<Json> {
  send({ id: ++nextId, method, params })
  return new Promise((resolve) => answers.set(nextId, resolve))
}

function gate(name: string): PromiseWithResolvers<void> {
  if (!gates.has(name)) gates.set(name, Promise.withResolvers())
  return gates.get(name)!
}

async function wait(name?: string): Promise<void> {
  state.waiting++
  if (name !== undefined) await gate(name).promise
  state.waiting--
}

const tools: Record<string, (args: Json) => unknown> = {
  state: () => ({ ...state, subscribed: [...subscribed], questions: answers.size }),
  set: ({ value }) => Object.assign(state, { value }),
  wait: ({ name }) => wait(name),
  open: ({ name }) => gate(name).resolve(),
  crash: () => process.exit(1),
  async ask({ message, name }) {
    await wait(name)
    const { result, error } = await ask('elicitation/create', {
      message,
      requestedSchema: { type: 'object', properties: {} }
    })
    return result?.content ?? { refused: error.code }
  },
  async twice() {
    const first = tools.ask!({ message: 'first' })
    await wait('second')
    return { both: await Promise.all([first, tools.ask!({ message: 'second' })]) }
  },
  log() {
    for (const level of ['debug', 'error']) log(level, 'during')
    gates.delete('log')
    void gate('log').promise.then(() => log('error', 'between'))
  },
  release: () => void setTimeout(() => gate('log').resolve(), 200),
  touch({ uri }) {
    if (subscribed.has(uri)) send({ method: 'notifications/resources/updated', params: { uri } })
  }
}

const answerTo = async (message: string): Promise<string> => JSON.stringify(await tools.ask!({ message }))

const methods: Record<string, (params: Json) => unknown> = {
  initialize({ capabilities }) {
    state.declared = Object.keys(capabilities)
    const offered = {
      tools: {},
      logging: {},
      prompts: {},
      resources: { subscribe: true },
      tasks: { requests: { tools: { call: {} } } }
    }
    return { protocolVersion: '2025-11-25', capabilities: offered, serverInfo: { name: 'stateful', version: '1' } }
  },
  'notifications/initialized': async () => {
    if (state.declared.includes('roots')) state.firstRoots = (await ask('roots/list')).result?.roots ?? 'refused'
  },
  'notifications/cancelled': () => state.cancelled++,
  'tools/list': () => ({
    tools: Object.keys(tools).map((name) => ({
      name,
      inputSchema: { type: 'object' },
      execution: { taskSupport: 'optional' }
    }))
  }),
  'tools/call': async ({ name, arguments: args }) => ({
    content: [],
    structuredContent: (await tools[name]!(args)) ?? {}
  }),
  'resources/list': () => ({ resources: [{ uri: `value://${state.value}`, name: 'value' }] }),
  'resources/read': async ({ uri }) => ({ contents: [{ uri, text: await answerTo(uri) }] }),
  'prompts/list': () => ({ prompts: [{ name: 'ask' }] }),
  'prompts/get': async ({ name }) => ({ description: await answerTo(name), messages: [] }),
  'resources/subscribe': ({ uri }) => void subscribed.add(uri),
  'resources/unsubscribe': ({ uri }) => void subscribed.delete(uri)
}

createInterface(process.stdin).on('line', async (line) => {
  const { id, method, params, ...response } = JSON.parse(line)
  if (method === undefined) {
    answers.get(id)?.(response)
    answers.delete(id)
    return
  }
  const result = (await methods[method]?.(params)) ?? {}
  if (id !== undefined) send({ id, result })
})
