/** Runs each call of a model as a step. */

import * as sdk from 'ai'
import { statusOf } from '../../protocols/error-fields.ts'
import { propertyOf } from '../../protocols/errors.ts'
import { transientOf } from '../delivery/transient-error.ts'
import type { AiFacts, StepContext, StepOptions } from '../messaging/step.ts'
import { splitParts } from './deltas.ts'
import { digest } from './digest.ts'
import { ModelMeter, usageOf } from './model-meter.ts'
import { cutOff, Recording } from './recording.ts'
import { relay } from './relay.ts'
import type { Answer, Model, ModelParams, Settings, StreamPart } from './sdk-types.ts'
import { TokenProgress } from './token-progress.ts'
import type { DurableContext, DurableOptions, ModelDelta, ModelRequest } from './types.ts'

export type StepSettings = AiFacts & Pick<StepOptions, 'uses'>

export interface PaidSteps {
  /** A step for a round or a tool, which ends when the call is stopped. */
  paidStep<T>(name: string, work: (context: Required<StepContext>) => T, settings: StepSettings): Promise<Awaited<T>>
}

export interface ModelHost extends PaidSteps {
  readonly ctx: DurableContext
  readonly options: DurableOptions
  /** The call has no unit, so its rounds have the names that 0.4.0 gave them. */
  readonly isFlat: boolean
  readonly round: number
  /** Aborted when the call is stopped. */
  readonly signal: AbortSignal
  readonly callbacks: { onStored(parts: readonly StreamPart[]): void }
  /** A model call begins. Returns its number within the conversation, from 0. */
  calling(signal: AbortSignal | undefined): number
  /** The SDK is about to get the answer of the step with this idempotency key. */
  answered(key: string, outputText: string | undefined): void
  /** The current round has no stored answer. */
  asking(): void
}

type ResponseHeaders = Record<string, string> | undefined

/** Like the SDK, it takes a string for a model of the default provider. `output` validates the final answer. */
export function durableModel(given: sdk.LanguageModel, output: Settings['output'], host: ModelHost): Model {
  const resolved =
    typeof given === 'string' ? (globalThis.AI_SDK_DEFAULT_PROVIDER ?? sdk.gateway).languageModel(given) : given
  return sdk.wrapLanguageModel({
    model: resolved,
    middleware: {
      wrapGenerate: ({ model, params }) => new ModelCall(model, params, output, host).generate(),
      wrapStream: ({ model, params }) => new ModelCall(model, params, output, host).stream()
    }
  })
}

/** Invariant: only a complete and valid answer becomes a value. Anything else is the step's error, so a retry asks again. */
class ModelCall {
  readonly #model: Model
  readonly #params: ModelParams
  readonly #output: Settings['output']
  readonly #host: ModelHost
  readonly #request: ModelRequest
  readonly #round: number
  readonly #meter: ModelMeter

  constructor(model: Model, params: ModelParams, output: Settings['output'], host: ModelHost) {
    const { prompt, maxOutputTokens, abortSignal } = params
    this.#model = model
    this.#params = params
    this.#output = output
    this.#host = host
    this.#request = { provider: model.provider, modelId: model.modelId, prompt, maxOutputTokens }
    this.#round = host.calling(abortSignal)
    this.#meter = new ModelMeter(params, this.#request, host.options)
  }

  async generate(): Promise<Answer> {
    const stored = await this.#step('generate', async (params, context) => {
      // The request holds the whole conversation, and the response's body repeats the answer.
      const { request: _, response, ...answer } = await this.#generate(params, context)
      const metadata = this.#metadataOf(response, context)
      const text = answer.content.map((part) => (part.type === 'text' ? part.text : '')).join('')
      await this.#accept(answer, answer.content, answer.structuredOutputText ?? text, metadata, context)
      const headers = withoutCookies(response?.headers)
      return { ...answer, response: { ...metadata, ...(headers && { headers }) } }
    })
    return { ...stored, content: stored.content.map(withUrl) }
  }

  async #generate(params: ModelParams, context: Required<StepContext>): Promise<Answer> {
    try {
      return await this.#model.doGenerate(params)
    } catch (error) {
      // The answer was complete before its body broke off, or could not be read.
      if (statusOf(error) === 200) this.#meter.reportServed(context)
      throw error
    }
  }

  /** Every error becomes a part of the stream, so that the SDK treats a stored error like the original. */
  async stream(): Promise<Awaited<ReturnType<Model['doStream']>>> {
    const recording = new Recording()
    const responded = Promise.withResolvers<ResponseHeaders>()
    const parts = relay<StreamPart>(async (emit) => {
      const pass = (part: StreamPart): void => emit(this.#withOwnId(part))
      try {
        const stored = await this.#step('stream', async (params, context) => {
          const { stream, response } = await this.#model.doStream(params)
          const headers = withoutCookies(response?.headers)
          responded.resolve(headers)
          return { headers, parts: await this.#record(stream, recording, pass, context) }
        })
        responded.resolve(stored.headers)
        this.#host.callbacks.onStored(stored.parts)
        for (const part of splitParts(stored.parts.slice(recording.passed))) pass(withUrl(part))
      } catch (error) {
        responded.resolve(undefined)
        emit({ type: 'error', error })
      }
    })
    const headers = await responded.promise
    return { stream: ReadableStream.from(parts), response: { ...(headers && { headers }) } }
  }

  async #record(
    stream: ReadableStream<StreamPart>,
    recording: Recording,
    pass: (part: StreamPart) => void,
    context: Required<StepContext>
  ): Promise<StreamPart[]> {
    const { ctx, options } = this.#host
    const { progress: convert = textOf } = options
    const progress = new TokenProgress((delta) => {
      const value = convert === false ? undefined : convert(delta)
      if (value !== undefined && (!context.signal.aborted || this.#host.signal.aborted)) ctx.progress(value as never)
    })
    try {
      let response: Answer['response']
      for await (const part of stream) {
        if (recording.add(part)) pass(part)
        if (part.type === 'response-metadata') response = { ...response, ...part }
        progress.add(part)
      }
      progress.flush()
      const finish = recording.finish()
      const metadata = this.#metadataOf(response, context)
      await this.#accept(finish, recording.parts, recording.text, metadata, context)
      return [...recording.parts, { type: 'response-metadata', ...metadata }, finish]
    } catch (error) {
      // The handler keeps the text of a stopped answer, so its followers need all of it.
      if (this.#host.signal.aborted) progress.flush()
      if (recording.isServed) this.#meter.reportServed(context, recording.parts)
      else if (recording.isRejected) this.#meter.reportNothing(context)
      // The SDK retries only before the first output, and would see none before the stored copy of this error.
      if (recording.hasOutput && propertyOf(error, 'isRetryable')) {
        Reflect.set(error as object, 'retryable', transientOf(error, Date.now()) !== undefined)
        Reflect.set(error as object, 'isRetryable', false)
      }
      throw error
    } finally {
      progress.stop()
    }
  }

  async #step<T extends object>(
    kind: 'generate' | 'stream',
    call: (params: ModelParams, context: Required<StepContext>) => Promise<T>
  ): Promise<T> {
    const host = this.#host
    const { abortSignal: given } = this.#params
    const work = async (context: Required<StepContext>) => {
      const abortSignal = given === undefined ? context.signal : AbortSignal.any([context.signal, given])
      try {
        if (abortSignal.aborted) this.#meter.reportNothing(context)
        abortSignal.throwIfAborted()
        host.asking()
        return { key: context.idempotencyKey, answer: await call({ ...this.#params, abortSignal }, context) }
      } catch (error) {
        throw abortSignal.aborted ? abortSignal.reason : error
      }
    }
    const { name, ...facts } = host.isFlat
      ? this.#flatStep(kind)
      : { name: `round ${host.round + 1}`, followsTools: true }
    const { key, answer } = await host.paidStep(name, work, { ...facts, uses: this.#meter.uses, model: this.#meter })
    host.answered(key, (answer as Partial<Answer>).structuredOutputText)
    return answer
  }

  #flatStep(kind: string): { name: string } & AiFacts {
    const { name } = this.#host.options
    if (name !== undefined) return { name: `${kind} ${name}` }
    const { provider, modelId } = this.#request
    const { abortSignal: _, headers: __, ...request } = this.#params
    const question = digest(provider, modelId, request)
    const describe = () => ({ kind, setup: '', question })
    return { name: `${kind} ${modelId} ${question}`, request: { tools: [], describe } }
  }

  /** Reports the usage. Throws if the answer has failed, or fits neither `toolChoice` nor, as the last one, `output`. */
  async #accept(
    { finishReason: { unified: finishReason, raw }, usage: counts }: Pick<Answer, 'finishReason' | 'usage'>,
    parts: readonly (StreamPart | Answer['content'][number])[],
    text: string,
    response: { id: string; timestamp: Date; modelId: string },
    context: Required<StepContext>
  ): Promise<void> {
    const usage = usageOf(counts)
    this.#meter.reportAnswer(context, usage, parts)
    if (finishReason === 'interrupted') throw cutOff()
    if (finishReason === 'error')
      throw new Error(`Model "${this.#request.modelId}" ended its answer with an error (${raw ?? 'no reason'}).`)
    this.#checkToolChoice(parts, finishReason)
    const answered = new Set(parts.map((part) => part.type === 'tool-result' && part.toolCallId))
    const goesOn = parts.some((part) => part.type === 'tool-call' && !answered.has(part.toolCallId))
    if (!goesOn) await this.#output?.parseCompleteOutput({ text }, { response, usage, finishReason })
  }

  /** The SDK checks this only behind the step. Its first releases do not export the error. */
  #checkToolChoice(parts: readonly (StreamPart | Answer['content'][number])[], finishReason: string): void {
    const { toolChoice } = this.#params
    const Violation = Reflect.get(sdk, 'ToolChoiceViolationError') as (new (fields: object) => Error) | undefined
    const calls = parts.filter((part) => part.type === 'tool-call')
    if (toolChoice === undefined || toolChoice.type === 'auto' || Violation === undefined) return
    // The SDK may repair a call of an unknown tool.
    const mayFit = ({ toolName }: { toolName: string }): boolean =>
      toolChoice.type !== 'tool' ||
      toolName === toolChoice.toolName ||
      !this.#params.tools?.some(({ name }) => name === toolName)
    if (toolChoice.type === 'none' ? calls.length === 0 : calls.some(mayFit)) return
    const { provider, modelId } = this.#request
    const texts = parts.flatMap((part) =>
      part.type === 'text' ? part.text : part.type === 'text-delta' ? part.delta : []
    )
    const content = [...texts.map((text) => ({ type: 'text', text })), ...calls]
    throw new Violation({ toolChoice, finishReason, provider, modelId, content })
  }

  /** The SDK would generate other values for the missing fields in each attempt. */
  #metadataOf(response: Answer['response'], { idempotencyKey }: StepContext) {
    const { id = idempotencyKey, timestamp = new Date(), modelId = this.#request.modelId } = response ?? {}
    return { id, timestamp, modelId }
  }

  /** The SDK replaces an id that an earlier round had with a generated one, at a time that would shift its other ids. */
  #withOwnId(part: StreamPart): StreamPart {
    const isRenamed = this.#round > 0 && 'id' in part && /^(text|reasoning)-/.test(part.type)
    return isRenamed ? { ...part, id: `${part.id}#${this.#round}` } : part
  }
}

function textOf({ type, text }: ModelDelta): string | undefined {
  return type === 'text' ? text : undefined
}

/** Everyone who may read a job sees its steps. */
function withoutCookies(headers: ResponseHeaders): ResponseHeaders {
  return headers && Object.fromEntries(Object.entries(headers).filter(([name]) => name.toLowerCase() !== 'set-cookie'))
}

/** A step stores a URL as text. */
function withUrl<Part extends StreamPart | Answer['content'][number]>(part: Part): Part {
  if ((part.type !== 'file' && part.type !== 'reasoning-file') || part.data.type !== 'url') return part
  return { ...part, data: { ...part.data, url: new URL(part.data.url) } }
}
