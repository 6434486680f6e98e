/** The result of a durable `streamText()`. It exists before the SDK's own, and a replay has no other. */

import { AsyncLocalStorage } from 'node:async_hooks'
import * as sdk from 'ai'
import { type CallInterest, promiseOfCall } from '../messaging/call-interest.ts'
import type { PartLog } from './part-log.ts'
import { type Contexts, RESULT_MEMBERS, resultOf } from './results.ts'
import type { ResultPart, Settings } from './sdk-types.ts'
import type { Summary } from './transcript.ts'

type UiOptions = sdk.UIMessageStreamOptions<sdk.UIMessage>
type UiResponseOptions = UiOptions & Omit<Parameters<typeof sdk.createUIMessageStreamResponse>[0], 'stream'>
type ServerResponse = Parameters<typeof sdk.pipeTextStreamToResponse>[0]['response']
type Stream<T> = sdk.AsyncIterableStream<T>
interface ParsedPart {
  readonly part: ResultPart
  readonly partialOutput: unknown
}

export interface StreamSource {
  readonly log: PartLog
  readonly settings: Contexts & Pick<Settings, 'tools'>
  /** Resolves once the unit is stored. */
  summary(): Promise<Summary>
  withOutput(result: ReturnType<typeof resultOf>, summary: Summary): Promise<object>
  /** Runs a callback of the handler once in its job. */
  once(name: string, callback: () => unknown): Promise<unknown>
}

const uiStreams = new WeakSet<object>()

/** Whether `toUIMessageStream()` has returned the stream. A replay then repeats every chunk of it. */
export function isStoredStream(stream: object): boolean {
  return uiStreams.has(stream)
}

/**
 * Its promises and `for await` throw every error. The SDK's helpers use a stream's reader instead: there a stop ends the
 * stream normally, as in the SDK, and any other error counts as swallowed until the handler has had it too.
 */
export class StreamResult {
  readonly #source: StreamSource
  readonly #promises: CallInterest[] = []
  #result: Promise<ReturnType<typeof resultOf>> | undefined
  #hasThrownToReader = false
  #hasThrownToHandler = false

  constructor(source: StreamSource) {
    this.#source = source
  }

  static {
    for (const key of RESULT_MEMBERS)
      Object.defineProperty(StreamResult.prototype, key, {
        get(this: StreamResult) {
          return this.#promise((result) => Reflect.get(result, key))
        }
      })
  }

  static isErrorSwallowed(result: StreamResult): boolean {
    return (
      result.#hasThrownToReader && !result.#hasThrownToHandler && result.#promises.every(({ isUnused }) => isUnused)
    )
  }

  get output(): Promise<unknown> {
    const { summary, withOutput } = this.#source
    return this.#promise(async (result) => Reflect.get(await withOutput(result, await summary()), '_output'))
  }

  consumeStream({ onError }: { onError?: (error: unknown) => void } = {}): Promise<void> {
    this.#source.log.retain()
    const ended = this.#source.summary().then(() => {}, onError)
    return onError === undefined ? this.#watched(ended) : ended
  }

  get stream(): Stream<ResultPart> {
    return this.#streamOf(this.#source.log.read())
  }

  get fullStream(): Stream<ResultPart> {
    return this.stream
  }

  get textStream(): Stream<string> {
    const texts = this.#source.log.read((part) => (part.type === 'text-delta' ? part.text : undefined))
    return this.#streamOf(texts, false)
  }

  get partialOutputStream(): Stream<unknown> {
    const parsed = this.#parsedParts()
    async function* outputs(): AsyncGenerator<unknown> {
      for await (const { partialOutput } of parsed) yield partialOutput
    }
    return this.#streamOf(outputs(), false)
  }

  get experimental_partialOutputStream(): Stream<unknown> {
    return this.partialOutputStream
  }

  get elementStream(): Stream<unknown> {
    const { output } = this.#source.settings
    const elements = output?.createElementStreamTransform()
    if (elements === undefined)
      throw new sdk.UnsupportedFunctionalityError({
        functionality: `element streams in ${output?.name ?? 'text'} mode`
      })
    return this.#streamOf(
      ReadableStream.from(this.#parsedParts())
        .pipeThrough(elements as never)
        .values(),
      false
    )
  }

  toUIMessageStream(options: UiOptions = {}): Stream<sdk.UIMessageChunk> {
    const { onFinish, onEnd = onFinish, onStepFinish, onStepEnd = onStepFinish, ...rest } = options
    const { settings, once } = this.#source
    const inCaller = AsyncLocalStorage.snapshot()
    let hasFailed = false
    // The job's retry gives `onEnd` the whole answer.
    const stored =
      <Event>(name: string, callback: (event: Event) => unknown) =>
      async (event: Event): Promise<void> =>
        void (hasFailed || (await inCaller(once, name, () => callback(event))))
    const chunks = sdk.toUIMessageStream({
      ...rest,
      ...(onEnd && { onEnd: stored('onEnd', onEnd) }),
      ...(onStepEnd && { onStepEnd: stored('onStepEnd', onStepEnd) }),
      stream: this.#readableOf(this.#source.log.read(), true, () => (hasFailed = true)),
      ...(settings.tools && { tools: settings.tools })
    })
    const stream = this.#streamOf(chunks.values())
    uiStreams.add(stream)
    return stream
  }

  toUIMessageStreamResponse(options: UiResponseOptions = {}): Response {
    return sdk.createUIMessageStreamResponse({ ...options, stream: this.toUIMessageStream(options) })
  }

  pipeUIMessageStreamToResponse(response: ServerResponse, options: UiResponseOptions = {}): unknown {
    return sdk.pipeUIMessageStreamToResponse({ ...options, response, stream: this.toUIMessageStream(options) })
  }

  toTextStreamResponse(init?: ResponseInit): Response {
    return sdk.createTextStreamResponse({ ...init, stream: this.textStream })
  }

  pipeTextStreamToResponse(response: ServerResponse, init?: ResponseInit): unknown {
    return sdk.pipeTextStreamToResponse({ ...init, response, stream: this.textStream })
  }

  #promise(select: (result: ReturnType<typeof resultOf>) => unknown): Promise<unknown> {
    const { log, summary, settings } = this.#source
    log.retain()
    this.#result ??= summary().then((stored) => resultOf(stored, settings))
    return this.#watched(this.#result.then(select))
  }

  #watched<T>(promise: Promise<T>): Promise<T> {
    return promiseOfCall((interest) => {
      this.#promises.push(interest)
      return promise
    })
  }

  /** Yields each change of the partial output. Only the first text of a round is parsed. */
  async *#parsedParts(): AsyncGenerator<ParsedPart> {
    const output = this.#source.settings.output ?? sdk.Output.text()
    let [id, text, last]: [string | undefined, string, string | undefined] = [undefined, '', undefined]
    for await (const part of this.#source.log.read()) {
      if (part.type === 'start-step') [id, text, last] = [undefined, '', undefined]
      if (part.type !== 'text-delta' || part.id !== (id ??= part.id)) continue
      const { partial } = (await output.parsePartialOutput({ text: (text += part.text) })) ?? {}
      const json = JSON.stringify(partial)
      if (partial !== undefined && json !== last) yield { part, partialOutput: partial }
      last = json ?? last
    }
  }

  /** With `showsStop`, a reader can tell a stop from its items. */
  #streamOf<T>(items: AsyncIterableIterator<T>, showsStop = true): Stream<T> {
    const toHandler = (error: unknown): never => {
      this.#hasThrownToHandler = true
      throw error
    }
    const values = (): AsyncIterableIterator<T> => ({
      next: () => items.next().catch(toHandler),
      return: (value) => items.return!(value),
      [Symbol.asyncIterator]: values
    })
    const stream = this.#readableOf(items, showsStop, () => (this.#hasThrownToReader ||= !this.#source.log.isStopped))
    return Object.assign(stream, { values, [Symbol.asyncIterator]: values }) as Stream<T>
  }

  #readableOf<T>(items: AsyncIterator<T>, showsStop: boolean, onError: () => void): ReadableStream<T> {
    const pull = async (controller: ReadableStreamDefaultController<T>): Promise<void> => {
      const { done, value } = await items.next().catch((error: unknown) => {
        if (showsStop && this.#source.log.isStopped) return { done: true, value: undefined } as const
        onError()
        throw error
      })
      if (done) controller.close()
      else controller.enqueue(value)
    }
    return new ReadableStream({ pull, cancel: () => void items.return!().catch(() => {}) }, { highWaterMark: 0 })
  }
}
