/** A chat application on real nodes, and the SDK's own client in the place of a browser tab. */

import assert from 'node:assert/strict'
import {
  AbstractChat,
  type ChatInit,
  type ChatState,
  convertToModelMessages,
  DefaultChatTransport,
  isStepCount,
  isToolUIPart,
  lastAssistantMessageIsCompleteWithApprovalResponses,
  tool,
  type UIMessage,
  type UIMessageChunk
} from 'ai'
import { z } from 'zod'
import { type ChatRouteOptions, type ChatTurn, chatRoute, chatTurn, durable } from '../../src/ai/index.ts'
import { type Agent, type Context, createNode, type Node, type NodeEvent, type Receiver } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import type { Api } from './models.ts'
import { mockProvider, type Reply } from './provider.ts'

export const URL = 'http://chat.test/api'

/** One line for each message, in which a tool call is its name and state. */
export function linesOf(messages: readonly UIMessage[]): string[] {
  const wordsOf = (part: UIMessage['parts'][number]) =>
    part.type === 'text' ? [part.text] : isToolUIPart(part) ? [`[${part.type.slice(5)} ${part.state}]`] : []
  return messages.map(({ parts }) => parts.flatMap(wordsOf).join(' '))
}

export class Tab extends AbstractChat<UIMessage> {
  constructor({ messages = [], ...init }: ChatInit<UIMessage>) {
    const state: ChatState<UIMessage> = {
      status: 'ready',
      error: undefined,
      messages,
      pushMessage: (message) => (state.messages = [...state.messages, structuredClone(message)]),
      popMessage: () => (state.messages = state.messages.slice(0, -1)),
      replaceMessage: (index, message) => (state.messages = state.messages.with(index, structuredClone(message))),
      snapshot: structuredClone
    }
    super({ sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses, ...init, state })
  }

  get lines(): string[] {
    return linesOf(this.messages)
  }

  async shows(...lines: string[]): Promise<void> {
    const isShown = () => JSON.stringify(this.lines) === JSON.stringify(lines)
    await until('the lines', isShown, 30_000).catch(() => assert.deepEqual(this.lines, lines, this.error))
  }

  async ends(...lines: string[]): Promise<void> {
    await this.shows(...lines)
    await until('the end of the stream', () => this.status === 'ready' || this.status === 'error')
    assert.deepEqual([this.error, this.lines], [undefined, lines])
  }

  async decide(approved: boolean): Promise<void> {
    const { approval } = this.lastMessage!.parts.filter(isToolUIPart).at(-1)!
    await this.addToolApprovalResponse({ id: approval!.id, approved })
  }
}

export interface AppOptions {
  /** Replaces settings of the model call. */
  readonly settings?: (ctx: Context) => object
  /** Replaces the model call. */
  readonly stream?: (turn: ChatTurn, ctx: Context, ask: () => ReadableStream<UIMessageChunk>) => ReadableStream
  readonly job?: ChatRouteOptions['job']
  readonly api?: Api
  readonly hasWorker?: boolean
}

/** Starts a voter and two web servers for the enclosing `describe`. Requests alternate between the servers. */
export function useChatApps() {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let voter: Node
  const servers: { node: Node; from: Agent }[] = []
  let count = 0
  const events: NodeEvent[] = []
  before(async () => {
    folder = await temporaryFolder()
    voter = await createNode({ dataDir: folder.path, controlPlane: { expect: 1 } })
    void (async () => {
      for await (const event of voter.events()) events.push(event)
    })()
    for (const node of [voter, await createNode({ bootstrap: voter.multiaddrs })])
      servers.push({ node, from: await node.agent('web') })
  })
  after(async () => {
    for (const { node } of servers.reverse()) await node.stop()
    await folder[Symbol.asyncDispose]()
  })

  /** The model gives `replies` in order, and then repeats the last. */
  return async function start(replies: Reply[], options: AppOptions = {}) {
    const stack = new AsyncDisposableStack()
    const provider = stack.use(await mockProvider(({ number }) => replies[number - 1] ?? replies.at(-1)!))
    const to = `assistant-${++count}`
    const rows = new Map<string, string>()
    const calls = { searches: 0, saves: 0, charges: [] as number[] }
    const history = {
      load: (chatId: string): UIMessage[] => JSON.parse(rows.get(chatId) ?? '[]'),
      save(chatId: string, messages: UIMessage[]): unknown {
        calls.saves++
        return rows.set(chatId, JSON.stringify(messages))
      }
    }
    const tools = {
      search: tool({ inputSchema: z.object({}), execute: () => `page ${++calls.searches}` }),
      charge: tool({ inputSchema: z.object({ cents: z.number() }), execute: ({ cents }) => calls.charges.push(cents) }),
      locate: tool({ inputSchema: z.object({}), outputSchema: z.string() })
    }
    const receive: Receiver = async ({ data }, ctx) => {
      const turn = await chatTurn(ctx, data, history)
      const messages = await convertToModelMessages(turn.messages)
      const ask = () =>
        durable(ctx, { progress: false })
          .streamText({
            model: provider.models[options.api ?? 'chat'],
            messages,
            tools,
            toolApproval: { charge: 'user-approval' },
            stopWhen: isStepCount(9),
            abortSignal: turn.signal,
            ...options.settings?.(ctx)
          })
          .toUIMessageStream()
      await turn.answer(options.stream?.(turn, ctx, ask) ?? ask())
    }
    async function deploy() {
      const worker = await createNode({ bootstrap: voter.multiaddrs })
      stack.defer(() => worker.stop({ timeout: 0 }))
      const agent = await worker.agent(to)
      agent.receive(receive, { concurrency: 4 })
      return worker
    }
    if (options.hasWorker !== false) {
      const agent = await voter.agent(to)
      agent.receive(receive, { concurrency: 4 })
      stack.defer(() => agent.close({ drain: false }))
    }

    let requests = 0
    const route = (chatId = 'tea') => {
      const { node, from } = servers[requests++ % servers.length]!
      const job = { retryDelay: 10, ...options.job }
      return chatRoute({ jobs: node.jobs, from, to, chatId, history, job, context: { request: requests } })
    }
    const send = (init: RequestInit, chatId?: string) => route(chatId).respond(new Request(URL, init))
    return {
      provider,
      history,
      calls,
      route,
      deploy,
      dropped: () =>
        events.flatMap((event) => (event.kind === 'job-result-dropped' && event.agent === to ? event.message : [])),
      jobs: () => Array.fromAsync(voter.jobs.list({ agent: to })),
      async latest() {
        const [job] = await Array.fromAsync(voter.jobs.list({ agent: to }))
        return (await voter.jobs.get(to, job!.id))!
      },
      cancel: (id: string) => voter.jobs.cancel(to, id),
      async retry(id: string) {
        assert(await voter.jobs.retry(to, id))
        return voter.jobs.result(to, id)
      },
      notify: (id: string, name: string) => voter.jobs.notify(to, id, name),
      updates: (id: string) => Array.fromAsync(voter.jobs.watch(to, id)),
      saved: (chatId = 'tea') => linesOf(history.load(chatId)),
      stop: (chatId?: string) => send({ method: 'DELETE' }, chatId),
      post: (body: unknown) =>
        send({ method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }),
      /** Loads the page. The test calls `resumeStream()`. */
      async open(chatId?: string, init: ChatInit<UIMessage> = {}) {
        const { messages, after } = await route(chatId).load()
        const transport = new DefaultChatTransport({
          api: URL,
          fetch: (url, init) => route(chatId).respond(new Request(url, init)),
          prepareReconnectToStreamRequest: ({ api }) => ({ api: `${api}?after=${after}` })
        })
        const tab = new Tab({ messages, transport, ...init })
        stack.defer(() => tab.stop())
        return tab
      },
      [Symbol.asyncDispose]: () => stack.disposeAsync()
    }
  }
}

/** A reply that pauses after its first token until the test calls `go()`. */
export function held(tokens: string[], more: Reply = {}): Reply & { go(): void } {
  const { promise, resolve } = Promise.withResolvers<void>()
  return { tokens, pause: () => promise, go: resolve, ...more }
}
