/** The web server's side of a chat. It keeps no state, so any server can answer any request. */

import type { UIMessage, UIMessageChunk } from 'ai'
import * as sdk from 'ai'
import { propertyOf } from '../../../protocols/errors.ts'
import { invalidOption, unknownOption } from '../../base/core/option-errors.ts'
import { digestOf } from '../../delivery/sender/ids/digest.ts'
import type { JobRecord } from '../../messaging/job-types.ts'
import { chunksOf, OUTDATED, STOP, type TurnData, type TurnProgress, withTurn } from './messages.ts'
import { type ChatRequest, readChatRequest, refusal } from './request.ts'
import { ChatScreen } from './screen.ts'
import type { ChatRoute, ChatRouteOptions } from './types.ts'

/** Well below the idle timeouts of proxies, which start at about 30 s. */
const KEEP_ALIVE_MS = 10_000

/** Compression would delay the events. */
const STREAM_HEADERS = { 'cache-control': 'no-store, no-transform' }

/** The job's own error may name hosts, keys or prompts. */
const FAILED: UIMessageChunk = { type: 'error', errorText: 'The answer failed. Please try again.' }

/**
 * Returns the server's side of one conversation for `useChat`. Each turn becomes a job, whose handler calls
 * `chatTurn()`. Create it for each request, after checking that the user may access `chatId`. Throws `ERR_CONFIG`.
 *
 * @example
 * return chatRoute({ jobs: node.jobs, from: web, to: 'assistant', chatId, history }).respond(request)
 */
export function chatRoute<Message extends UIMessage = UIMessage>(
  options: ChatRouteOptions<Message>
): ChatRoute<Message> {
  checkOptions(options)
  const turns = new ChatTurns(options)
  return {
    load: () => turns.load() as Promise<{ messages: Message[]; after: string }>,
    async respond(request) {
      if (request.method === 'POST') return turns.submit(request)
      if (request.method === 'GET') return turns.resume(request)
      if (request.method === 'DELETE') return turns.stop()
      return new Response(null, { status: 405, headers: { allow: 'GET, POST, DELETE' } })
    }
  }
}

/**
 * The jobs of one conversation. Their ids start with a digest of the conversation's id, by which they are listed. The
 * rest is the kind of request and a digest of it, so a repeated request finds its job.
 */
class ChatTurns {
  readonly #options: ChatRouteOptions
  readonly #prefix: string

  constructor(options: ChatRouteOptions) {
    this.#options = options
    this.#prefix = `chat/${hash(options.chatId)}/`
  }

  async submit(request: Request): Promise<Response> {
    const asked = await readChatRequest(request)
    if (asked instanceof Response) return asked
    const { jobs, from, to, chatId, context, job } = this.#options
    const latest = (await this.#recent()).at(-1)
    const id = this.#idOf(asked, latest)
    const content =
      asked.kind === 'reply'
        ? { answerId: asked.answerId, replies: asked.replies }
        : { answerId: hash(id), message: asked.message }
    const redo = asked.kind === 'redo' && { discards: await this.#idsAfter(asked.message) }
    const data: TurnData = { chatId, ...content, ...redo, ...(context !== undefined && { context }) }
    try {
      // Only the latest turn may run again after a failure. An older one no longer fits the conversation.
      if (id !== latest?.id) await from.send(to, data, { ...job, durable: 'replicated', id, key: chatId })
      else if (latest.state === 'failed') await jobs.retry(to, id)
    } catch (error) {
      const code = propertyOf(error, 'code')
      if (code === 'ERR_MESSAGE_TOO_LARGE') return refusal('The message is too large.', 413)
      if (code === 'ERR_UNREPRESENTABLE' && !String(error).includes('$.context'))
        return refusal('The message cannot be stored.')
      // Only `context` and `discards` can differ between two requests with one id.
      if (code !== 'ERR_ID_REUSED') throw error
    }
    return respondWith(request, (signal) => this.#followPosted(id, data, signal))
  }

  async resume(request: Request): Promise<Response> {
    const after = new URL(request.url).searchParams.get('after')
    const missed: string[] = []
    for (const job of (await this.#recent()).reverse()) {
      if (isFinished(job) && (after === null || after === hash(job.id))) break
      missed.unshift(job.id)
      // Any other kind of turn replaces or repeats the answer before it.
      if (isFinished(job) || !job.id.startsWith(`${this.#prefix}ask-`)) break
    }
    if (missed.length === 0) return new Response(null, { status: 204, headers: { 'cache-control': 'no-store' } })
    return respondWith(request, (signal) => this.#followAll(missed, signal))
  }

  async stop(): Promise<Response> {
    const { jobs, to } = this.#options
    // The newest goes first, so that no queued turn starts before it has its notification.
    for (const job of (await this.#recent()).reverse())
      if (!isFinished(job)) await jobs.notify(to, job.id, STOP, undefined, { id: STOP })
    return new Response(null, { status: 204 })
  }

  /** The jobs are read before the history, so a turn that ends in between is in both, and never in neither. */
  async load(): Promise<{ messages: UIMessage[]; after: string }> {
    const { jobs, to, chatId, history } = this.#options
    const recent = await this.#recent()
    let messages = [...(await history.load(chatId))]
    for (const { id } of recent.filter((job) => !isFinished(job))) {
      const turn = (await jobs.get(to, id, { data: true }))?.data as TurnData | undefined
      const asked = turn && (await withTurn(messages, turn))
      if (asked === undefined) continue
      // The empty answer keeps its place before the next question.
      messages = 'replies' in turn! ? asked : [...asked, { id: turn!.answerId, role: 'assistant', parts: [] }]
    }
    const seen = recent.findLast(isFinished)
    return { messages, after: seen === undefined ? '' : hash(seen.id) }
  }

  async #idsAfter(message: UIMessage): Promise<string[]> {
    const ids = (await this.load()).messages.map(({ id }) => id)
    return ids.includes(message.id) ? ids.slice(ids.indexOf(message.id) + 1) : []
  }

  /** The latest turn that has succeeded, and all later ones, oldest first. The key makes turns succeed in order. */
  async #recent(): Promise<JobRecord[]> {
    const { jobs, to } = this.#options
    const recent: JobRecord[] = []
    for await (const job of jobs.list({ agent: to, idPrefix: this.#prefix })) {
      recent.unshift(job)
      if (job.state === 'succeeded') break
    }
    // A turn that was cancelled or has expired in the queue must not hide the running one before it.
    const running = recent.findIndex((job) => !isFinished(job))
    return recent.filter((job, i) => running < 0 || i < running || !isFinished(job))
  }

  #idOf(asked: ChatRequest, latest: JobRecord | undefined): string {
    if (asked.kind === 'reply') return `${this.#prefix}reply-${hash(asked)}`
    const question = hash(asked.message)
    if (asked.kind === 'ask') return `${this.#prefix}ask-${question}`
    // A second regenerate() posts the same body as the first. It is a repetition only while the first is unfinished.
    if (asked.replaces === undefined && latest?.id.endsWith(question) && !isFinished(latest)) return latest.id
    return `${this.#prefix}redo-${hash(asked.replaces ?? latest?.id ?? '')}-${question}`
  }

  /** The client has the message that it continues. A new one starts at once, which fixes its place on the screen. */
  async *#followPosted(id: string, turn: TurnData, signal: AbortSignal): AsyncGenerator<UIMessageChunk> {
    if ('message' in turn) yield* chunksOf({ id: turn.answerId, role: 'assistant', parts: [] })
    yield* this.#follow(id, true, signal)
  }

  async *#followAll(ids: readonly string[], signal: AbortSignal): AsyncGenerator<UIMessageChunk> {
    for (const id of ids)
      for await (const chunk of this.#follow(id, false, signal)) if (chunk !== FAILED || id === ids.at(-1)) yield chunk
  }

  /** Ends with the job, so a client that is ready again can rely on the saved history. */
  async *#follow(id: string, hasOpening: boolean, signal: AbortSignal): AsyncGenerator<UIMessageChunk> {
    const { jobs, to } = this.#options
    const screen = new ChatScreen()
    let attempt: number | undefined
    // A new follower has no use for the attempts before the current one.
    const first = (await jobs.get(to, id, { signal }))?.attempts ?? 0
    for await (const update of jobs.watch(to, id, { signal })) {
      if (update.skipped) return yield { type: 'error', errorText: OUTDATED }
      if (update.kind === 'state') {
        if (update.state === 'succeeded') yield* screen.end()
        else if (isFinished(update)) yield FAILED
        continue
      }
      const progress = update.progress as Partial<TurnProgress> | null
      if (typeof progress?.uiChunks !== 'string' || update.attempt < first) continue
      if (attempt !== undefined && (update.attempt !== attempt || progress.isOpening)) screen.restart()
      const isKnown = hasOpening && progress.isOpening && attempt === undefined
      attempt = update.attempt
      const chunks = (JSON.parse(progress.uiChunks) as UIMessageChunk[]).flatMap((chunk) => screen.add(chunk))
      if (!isKnown) yield* chunks
    }
  }
}

/** Streams the chunks up to the first error. A client that disconnects ends only this stream, and not the job. */
function respondWith(request: Request, follow: (signal: AbortSignal) => AsyncGenerator<UIMessageChunk>): Response {
  const closed = new AbortController()
  const chunks = follow(AbortSignal.any([closed.signal, request.signal]))
  const stream = new ReadableStream<UIMessageChunk>({
    async pull(controller) {
      const { done, value } = await chunks.next().catch(() => ({ done: false, value: FAILED }))
      if (closed.signal.aborted) return
      if (!done) controller.enqueue(value)
      if (!done && value.type !== 'error') return
      controller.close()
      await chunks.return(undefined)
    },
    async cancel() {
      closed.abort()
      await chunks.return(undefined)
    }
  })
  return sdk.createUIMessageStreamResponse({ stream, headers: STREAM_HEADERS, keepAliveMs: KEEP_ALIVE_MS })
}

function isFinished({ state }: Pick<JobRecord, 'state'>): boolean {
  return state === 'succeeded' || state === 'failed' || state === 'cancelled'
}

function hash(value: unknown): string {
  return digestOf(JSON.stringify(value)).toString('hex').slice(0, 24)
}

function checkOptions(options: ChatRouteOptions): void {
  if (typeof options !== 'object' || options === null) throw invalidOption('options', 'an object')
  const { jobs, from, to, chatId, history, context: _context, job: _job, ...unknown } = options
  const [key] = Object.keys(unknown)
  if (key !== undefined) throw unknownOption('chatRoute()', key)
  if (typeof jobs?.watch !== 'function') throw invalidOption('jobs', 'node.jobs')
  if (typeof from?.send !== 'function') throw invalidOption('from', "an agent, such as await node.agent('web')")
  if (typeof to !== 'string' || to === '') throw invalidOption('to', "the name of the worker's agent")
  if (typeof chatId !== 'string' || chatId === '') throw invalidOption('chatId', 'a non-empty string')
  if (typeof history?.load !== 'function') throw invalidOption('history', 'an object with the function load()')
}
