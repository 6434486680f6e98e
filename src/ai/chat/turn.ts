/** The handler's side of a chat, in which each turn is a job. */

import type { UIMessage, UIMessageChunk } from 'ai'
import { MeshError } from '../../../protocols/errors.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { handled } from '../../base/deadline.ts'
import { digest } from '../digest.ts'
import { isStoredStream } from '../stream-result.ts'
import { latestFailureOf, replayedCallOf } from '../unit.ts'
import {
  chunksOf,
  closingOf,
  deltaOf,
  messageOf,
  OUTDATED,
  STOP,
  type TurnData,
  type TurnProgress,
  withTurn
} from './messages.ts'
import type { ChatContext, ChatHistory, ChatTurn } from './types.ts'

const BATCH_MS = 100

const SKIPPED_WRITES =
  'The saved answer lacks any part that a finished tool or callback had passed to writer.write() before the job was ' +
  'interrupted. Let tools return or yield what the page should show.'

/**
 * Begins a turn that `chatRoute()` has submitted: loads the conversation, adds the user's message or approvals, and
 * saves it. A turn that no longer fits the conversation, such as a second verdict on one approval, fails without a
 * retry. Throws `ERR_CONFIG`.
 *
 * @example
 * const turn = await chatTurn(ctx, data, history)
 * const messages = await convertToModelMessages(turn.messages)
 * const result = durable(ctx, { progress: false }).streamText({ model, messages, abortSignal: turn.signal })
 * await turn.answer(result.toUIMessageStream())
 */
export async function chatTurn<Message extends UIMessage = UIMessage>(
  ctx: ChatContext,
  data: unknown,
  history: ChatHistory<Message>
): Promise<ChatTurn<Message>> {
  if (typeof ctx?.step !== 'function') throw invalidOption('ctx', 'the second argument of a handler')
  const turn = data as TurnData
  if (typeof turn?.answerId !== 'string') throw invalidOption('data', 'the data of a job that chatRoute() has sent')
  if (typeof history?.load !== 'function' || typeof history.save !== 'function')
    throw invalidOption('history', 'an object with the functions load() and save()')
  const { chatId, answerId, context } = turn
  const refuse = (): never => {
    new ChunkReporter(ctx, []).add({ type: 'error', errorText: OUTDATED })
    const causes = 'The conversation has changed, or load() does not return the ids that save() was given.'
    const reason = `The turn does not fit the saved messages of conversation "${chatId}". ${causes}`
    ctx.term(reason)
    throw new Error(reason)
  }
  // A failed turn frees its key, so the conversation may have gone on before an operator retries it.
  const saveIfUnchanged = async (expected: readonly string[], after: UIMessage[]): Promise<boolean> => {
    // A crash may have followed the save.
    const isUnchanged = [...expected, versionOf(after)].includes(versionOf(await history.load(chatId)))
    if (isUnchanged) await history.save(chatId, after as Message[])
    return isUnchanged
  }

  // The wait is open from the start, so that a stop also ends the delay before any retry.
  const stop = new AbortController()
  void handled(ctx.waitFor(STOP).then(() => stop.abort()))

  const loaded = (await ctx.step('load chat', () => history.load(chatId))) as UIMessage[]
  const messages = (await withTurn(loaded, turn)) ?? refuse()
  // If the job fails for good, the question stays, and no other job can use the same approval.
  const savedVersion = await ctx.step('save question', async () => {
    const isSaved = await saveIfUnchanged([versionOf(loaded)], messages)
    // The database may have rewritten the text, for example to redact it.
    return isSaved && versionOf(await history.load(chatId))
  })
  if (!savedVersion) refuse()

  const earlier = 'replies' in turn ? messages.slice(0, -1) : messages
  const opening = chunksOf(messages[earlier.length] ?? { id: answerId, role: 'assistant', parts: [] })
  return {
    chatId,
    context,
    messages: structuredClone(messages) as Message[],
    signal: stop.signal,
    async answer(stream) {
      const reporter = new ChunkReporter(ctx, opening)
      const message = await report(ctx, reporter, stream).finally(() => reporter.close())
      const isSaved = await ctx.step('save answer', async () => {
        if (!(await saveIfUnchanged([savedVersion as string, versionOf(messages)], [...earlier, message]))) return false
        if (!isStoredStream(stream)) replayedCallOf(ctx)?.report(new MeshError('ERR_HANDLER', SKIPPED_WRITES))
        return true
      })
      return isSaved ? (message as Message) : refuse()
    }
  }
}

/** Changes with each turn. An edit keeps the id of its message, so the content of a last question counts too. */
function versionOf(messages: readonly UIMessage[]): string {
  const last = messages.at(-1)
  return digest(last?.id, last?.role === 'user' ? last.parts.map(contentOf) : [])
}

function contentOf(part: UIMessage['parts'][number]): unknown {
  // The query of a signed URL may differ in each load.
  if (part.type === 'file') return [part.filename, part.url.split('?')[0]]
  return 'data' in part ? part.data : 'text' in part && part.text
}

/** Reports the stream as progress, and returns the message that its followers end up with. */
async function report(
  ctx: ChatContext,
  reporter: ChunkReporter,
  stream: ReadableStream<UIMessageChunk>
): Promise<UIMessage> {
  const openParts = new Map<string, UIMessageChunk>()
  let isStopped = false
  let isModelWriting = false
  for await (const chunk of stream) {
    switch (chunk.type) {
      case 'error':
        // createUIMessageStream() has replaced the error, but only the original shows whether it is transient.
        throw latestFailureOf(ctx)?.error ?? new Error(`The answer failed: ${chunk.errorText}`)
      case 'start':
        // The route has chosen the message's id.
        if (chunk.messageMetadata != null)
          reporter.add({ type: 'message-metadata', messageMetadata: chunk.messageMetadata })
        break
      case 'abort':
        isStopped = true
        break
      default:
        if (chunk.type === 'start-step') isModelWriting = true
        // durable() passes a tool call on only once the model's answer is complete.
        if (chunk.type === 'finish-step' || (chunk.type === 'tool-input-available' && !chunk.providerExecuted))
          isModelWriting = false
        trackOpenParts(openParts, chunk)
        reporter.add(chunk)
    }
  }
  if (isStopped) {
    for (const chunk of [...openParts.values(), ...closingOf(await messageOf(reporter.chunks))]) reporter.add(chunk)
    // This reason keeps `sendAutomaticallyWhen` from continuing the message.
    reporter.add({ type: 'finish', finishReason: 'interrupted' })
  }
  reporter.flush()
  const message = await messageOf(reporter.chunks)
  if (isStopped && isModelWriting) dropProviderIds(message)
  return message
}

/** A provider may send an item's id in place of its content, but need not have stored the items of an aborted answer. */
function dropProviderIds({ parts }: UIMessage): void {
  for (const part of parts.slice(parts.findLastIndex(({ type }) => type === 'step-start'))) {
    if ('providerMetadata' in part) delete part.providerMetadata
    if ('callProviderMetadata' in part) delete part.callProviderMetadata
  }
}

/** Keeps the chunk that would end each open part of text or reasoning. */
function trackOpenParts(ends: Map<string, UIMessageChunk>, chunk: UIMessageChunk): void {
  if (chunk.type === 'reset-step') ends.clear()
  if (chunk.type === 'text-end' || chunk.type === 'reasoning-end') ends.delete(`${chunk.type} ${chunk.id}`)
  if (chunk.type !== 'text-start' && chunk.type !== 'reasoning-start') return
  const type = chunk.type === 'text-start' ? 'text-end' : 'reasoning-end'
  ends.set(`${type} ${chunk.id}`, { type, id: chunk.id })
}

/**
 * Batches UI chunks into progress. A delta waits for the end of the interval, unless it is the first after a pause. A
 * chunk that may precede a wait is reported at once, because a replay suppresses progress only up to that wait.
 */
class ChunkReporter {
  /** Everything that was added, with adjacent deltas joined. */
  readonly chunks: UIMessageChunk[] = []
  readonly #ctx: ChatContext
  #batch: UIMessageChunk[] = []
  #timer: NodeJS.Timeout | undefined

  constructor(ctx: ChatContext, opening: readonly UIMessageChunk[]) {
    this.#ctx = ctx
    this.chunks.push(...opening)
    if (opening.length > 0) this.#report({ uiChunks: JSON.stringify(opening), isOpening: true })
  }

  add(given: UIMessageChunk): void {
    const chunk: UIMessageChunk = JSON.parse(JSON.stringify(given))
    append(this.chunks, chunk)
    append(this.#batch, chunk)
    // The SDK's option `messageMetadata` can add a chunk to each delta.
    if (deltaOf(chunk) === undefined && chunk.type !== 'message-metadata') this.flush()
    else if (this.#timer === undefined) this.#tick()
  }

  #tick(): void {
    this.#timer = this.#batch.length === 0 ? undefined : setTimeout(() => this.#tick(), BATCH_MS)
    this.flush()
  }

  flush(): void {
    if (this.#batch.length > 0) this.#report({ uiChunks: JSON.stringify(this.#batch) })
    this.#batch = []
  }

  #report(progress: TurnProgress): void {
    this.#ctx.progress(progress as never)
  }

  close(): void {
    clearTimeout(this.#timer)
  }
}

function append(chunks: UIMessageChunk[], chunk: UIMessageChunk): void {
  const joined = chunks.length > 0 ? join(chunks.at(-1)!, chunk) : undefined
  if (joined === undefined) chunks.push(chunk)
  else chunks[chunks.length - 1] = joined
}

function join(first: UIMessageChunk, next: UIMessageChunk): UIMessageChunk | undefined {
  if (first.type === 'tool-input-delta' && next.type === first.type && next.toolCallId === first.toolCallId)
    return { ...first, inputTextDelta: first.inputTextDelta + next.inputTextDelta }
  if ('delta' in first && 'delta' in next && next.type === first.type && next.id === first.id)
    return { ...first, ...next, delta: first.delta + next.delta }
  return undefined
}
