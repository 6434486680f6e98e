/** Runs one call of `generateText()`, `streamText()` or an agent as one step. */

import type { GenerateTextResult, StreamTextResult, ToolSet } from 'ai'
import { MeshError, propertyOf, toRemoteShape } from '../../protocols/errors.ts'
import { handled } from '../base/deadline.ts'
import { transientOf } from '../delivery/transient-error.ts'
import { AI_FACTS, type AiFacts, type StepContext, type UnitFacts, type UnitHost } from '../messaging/step.ts'
import { optionsOf } from './callbacks.ts'
import { Conversation } from './conversation.ts'
import { PartLog } from './part-log.ts'
import { CallRequest } from './request.ts'
import { dataOf, resultOf, withOutput } from './results.ts'
import type { ResultPart, Settings } from './sdk-types.ts'
import { StreamResult } from './stream-result.ts'
import { packTranscript, type StoredTranscript, type Summary, unpack } from './transcript.ts'
import type { DurableContext, DurableOptions } from './types.ts'

type Generated = GenerateTextResult<ToolSet, never, never>
type Streamed = StreamTextResult<ToolSet, never, never>
type Work = (conversation: Conversation) => Promise<Summary>

/** The host of a `ctx` that knows no units, such as a test double. */
const NO_HOST: UnitHost = { step: undefined, isOnlyReplayed: false, report() {} }

const failures = new WeakMap<object, { readonly error: unknown }>()

/** The failure of a call in this run of a handler, unless another call has begun since. */
export function latestFailureOf(ctx: object): { readonly error: unknown } | undefined {
  return failures.get(ctx)
}

const replays = new WeakMap<object, UnitHost>()

/** The host of a call in this run of a handler that has skipped stored work, if there is one. */
export function replayedCallOf(ctx: object): UnitHost | undefined {
  return replays.get(ctx)
}

/** Invariant: every attempt builds the result from the stored transcript, and a replay does not call the SDK. */
export class Unit implements UnitFacts {
  isStopped = false
  readonly #ctx: DurableContext
  readonly #options: DurableOptions
  readonly #given: Settings
  #host = NO_HOST
  /** The name that its own request gives it. */
  #stepName = ''
  #conversation: Conversation | undefined
  /** Cleared if this run does all of the call's work itself. */
  #isReplayed = true
  #log: PartLog | undefined
  #stream: StreamResult | undefined

  /** For an agent, `given` has its settings and the options of the call. */
  constructor(ctx: DurableContext, options: DurableOptions, given: Settings) {
    this.#ctx = ctx
    this.#options = options
    this.#given = given
  }

  /** Like a step, it causes no unhandled rejection, which would end the worker if a handler forgot an `await`. */
  generate(call: (conversation: Conversation) => Promise<Generated>): Promise<Generated> {
    const stored = this.#store('generateText', async (conversation) => {
      const result = await call(conversation)
      const { steps, responseMessages, totalUsage, finishReason, rawFinishReason, stoppedBy } = result
      const text = conversation.outputText ?? result.text
      const output = hasOutput(result) ? await this.#outputOf(conversation, text, result) : undefined
      return { ...roundsOf(steps, responseMessages), totalUsage, finishReason, rawFinishReason, stoppedBy, output }
    })
    return handled(
      stored.then((transcript) => {
        const summary = unpack(transcript, 'summary')!
        return this.#withOutput(resultOf(summary, this.#given), summary)
      })
    )
  }

  stream(call: (conversation: Conversation) => Streamed | PromiseLike<Streamed>): Streamed {
    const log = (this.#log = new PartLog())
    const stored = this.#store('streamText', async (conversation) => {
      const result = await call(conversation)
      let last: ResultPart | undefined
      for await (last of result.stream) log.add(last)
      if (last?.type !== 'finish') conversation.signal.throwIfAborted()
      const [steps, responseMessages] = await Promise.all([result.steps, result.responseMessages])
      const { totalUsage, finishReason, rawFinishReason, stoppedBy } = last?.type === 'finish' ? last : result
      return {
        ...roundsOf(steps, responseMessages),
        totalUsage: await totalUsage,
        finishReason: await finishReason,
        rawFinishReason: await rawFinishReason,
        stoppedBy: await stoppedBy,
        output: await this.#outputOf(conversation, steps.at(-1)!.text, result)
      }
    })
    stored.then(
      () => log.end(),
      (error: unknown) => log.end({ error })
    )
    let summary: Promise<Summary> | undefined
    this.#stream = new StreamResult({
      log,
      settings: this.#given,
      withOutput: (result, summary) => this.#withOutput(result, summary),
      summary: () => (summary ??= stored.then((transcript) => unpack(transcript, 'summary')!)),
      once: async (name, callback) => {
        const { step } = this.#host
        return step
          ? this.#ctx.step(`${name} of ${step.ownName}`, async () => void (await callback()), optionsOf(name))
          : callback()
      }
    })
    return this.#stream as unknown as Streamed
  }

  // ---- UnitFacts ---------------------------------------------------------------------------------------------------

  get isErrorSwallowed(): boolean {
    return this.#stream !== undefined && StreamResult.isErrorSwallowed(this.#stream)
  }

  get isInChunkCallback(): boolean {
    return Boolean(this.#conversation?.callbacks.arriving)
  }

  attach(host: UnitHost): void {
    this.#host = host
  }

  /** An outage repeats its error many times, and then has no output. */
  partial(): StoredTranscript | undefined {
    const parts = this.#log?.joined()
    const hasOutput = parts?.some(({ type }) => type !== 'start' && type !== 'start-step')
    return hasOutput || this.isStopped ? packTranscript({ parts }) : undefined
  }

  preview(stored: unknown): void {
    this.#log?.replay(stored as StoredTranscript)
  }

  // ---- its step ----------------------------------------------------------------------------------------------------

  async #store(kind: string, work: Work): Promise<StoredTranscript> {
    const { output } = this.#given
    const request = new CallRequest(this.#ctx, kind, this.#options.name, this.#given)
    if (output !== undefined) request.format = await output.responseFormat
    const facts: AiFacts = { request, unit: this, endsAtUndo: true, isFree: true }
    const run = (context?: StepContext): Promise<StoredTranscript> =>
      this.#run(work, context?.signal ?? this.#ctx.signal)
    failures.delete(this.#ctx)
    try {
      return (await this.#ctx.step((this.#stepName = request.stepName), run, {
        [AI_FACTS]: facts
      } as object)) as StoredTranscript
    } catch (error) {
      if (!this.isStopped) failures.set(this.#ctx, { error })
      throw error
    } finally {
      if (this.#isReplayed) replays.set(this.#ctx, this.#host)
    }
  }

  /** `ended` is aborted when the job needs the call no longer. */
  async #run(work: Work, ended: AbortSignal): Promise<StoredTranscript> {
    const conversation = (this.#conversation = new Conversation(this.#ctx, this.#options, this.#host, this.#log))
    const unfollow = this.#followSignals(conversation, ended)
    try {
      const summary = await work(conversation).finally(() => conversation.throwIfFailed())
      return packTranscript({ parts: this.#log?.joined(), summary })
    } catch (error) {
      const { aborted, reason } = conversation.signal
      this.isStopped = aborted && error === reason && !isTimeout(reason)
      this.#log?.cut(this.isStopped ? { type: 'abort', reason: toRemoteShape(reason).message } : undefined)
      await conversation.end(error)
      throw error
    } finally {
      this.#isReplayed = conversation.hasReplayed
      this.#conversation = undefined
      unfollow()
    }
  }

  /** A call within a tool also stops with the call around that tool. */
  #followSignals(conversation: Conversation, ended: AbortSignal): () => void {
    const own = this.#ctx.signal
    const { step, isOnlyReplayed } = this.#host
    const signals = [this.#given.abortSignal, step?.stop].filter((signal) => signal !== undefined)
    if (isOnlyReplayed && step !== undefined) return () => {}
    const stop = (): void => {
      // The steps follow `ctx.signal` anyway. As a stop, it would show a handover to the handler.
      const signal = signals.find(({ aborted, reason }) => aborted && (!own.aborted || reason !== own.reason))
      if (signal !== undefined) conversation.stop(signal.reason)
    }
    const unfollow = (): void => {
      for (const signal of signals) signal.removeEventListener('abort', stop)
      ended.removeEventListener('abort', onEnded)
    }
    const onEnded = (): void => {
      if (step?.stop?.aborted) stop()
      unfollow()
    }
    stop()
    for (const signal of signals) signal.addEventListener('abort', stop)
    ended.addEventListener('abort', onEnded)
    return unfollow
  }

  async #withOutput(result: Generated, summary: Summary): Promise<Generated> {
    try {
      return await withOutput(result, summary, this.#given)
    } catch (cause) {
      const stored = this.#host.step?.ownName
      if (stored === undefined || stored.startsWith(this.#stepName)) throw cause
      const problem = `The stored answer of "${stored}" does not fit the call's changed output.`
      const advice = 'Let the schema accept earlier answers, or give the call a new name, and then retry the job.'
      throw new MeshError('ERR_REPLAY_DIVERGED', `${problem} ${advice}`, { cause })
    }
  }

  /** A replay does not call an agent's `prepareCall`, so it lacks an `output` that this has chosen. */
  async #outputOf({ output }: Conversation, text: string, result: { output: unknown }): Promise<Summary['output']> {
    return output === this.#given.output ? { text } : { value: await result.output }
  }
}

function roundsOf(
  steps: Generated['steps'],
  messages: Generated['responseMessages']
): Pick<Summary, 'rounds' | 'firstMessages'> {
  const count = steps.reduce((sum, { response }) => sum + response.messages.length, 0)
  return { rounds: steps.map(dataOf), firstMessages: messages.slice(0, messages.length - count) }
}

function hasOutput(result: Generated): boolean {
  try {
    return result.output !== undefined
  } catch {
    return false
  }
}

/** A signal that ends a call for such a reason asks for a retry, and is no stop. */
function isTimeout(reason: unknown): boolean {
  return propertyOf(reason, 'name') === 'TimeoutError' || transientOf(reason, Date.now()) !== undefined
}
