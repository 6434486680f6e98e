import type { StreamTextResult, StreamTextTransform, Tool, ToolSet } from 'ai'
import { handled } from '../base/deadline.ts'
import { digest } from './digest.ts'
import { durableModel, type ModelHost } from './model.ts'
import type { Settings } from './sdk-types.ts'
import { durableTool, type ToolHost } from './tool.ts'
import type { DurableContext, DurableOptions } from './types.ts'

type CallOptions = Pick<Settings, 'abortSignal' | 'experimental_transform'>

/**
 * One call of `generateText()`, `streamText()` or an agent, with all its rounds.
 *
 * Invariant: if one of its steps fails, the caller gets that error. The SDK would show a tool's error to the model, and
 * would end a stream as if it were complete.
 */
export class Conversation implements ModelHost, ToolHost {
  readonly ctx: DurableContext
  readonly options: DurableOptions
  /** The idempotency key of the latest answer's step. */
  #key: string | undefined
  #rounds = 0
  /** The ids that the SDK has generated in this round. */
  #ids = 0
  /** The SDK's own signal, which includes its timeouts. */
  #signal: AbortSignal | undefined
  #failure: { readonly error: unknown } | undefined

  constructor(ctx: DurableContext, options: DurableOptions) {
    this.ctx = ctx
    this.options = options
  }

  get origin(): string | undefined {
    return this.#key ?? this.options.name
  }

  calling(signal: AbortSignal | undefined): number {
    this.#signal = signal
    this.#ids = 0
    return this.#rounds++
  }

  answered(key: string): void {
    this.#key = key
  }

  fail(error: unknown): void {
    this.#failure ??= { error }
  }

  throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  /** Makes the model and the tools durable. The model is wrapped last, because `prepareStep` may choose another one. */
  settings<Given extends object>(given: Given): Given {
    const { tools, output, prepareStep, maxRetries, _internal } = given as Settings
    const own: Partial<Settings> = {
      // The job has its own retries, which free the slot and wait for any `Retry-After`.
      maxRetries: maxRetries ?? 0,
      prepareStep: async (round) => {
        this.throwIfFailed()
        const prepared = await prepareStep?.(round)
        return { ...prepared, model: durableModel(prepared?.model ?? round.model, output, this) }
      },
      // A handler may wait for a notification that is named after the id of an approval.
      _internal: { generateId: () => `aitxt-${digest(this.#key, this.#ids++)}`, ..._internal }
    }
    if (tools)
      own.tools = Object.fromEntries(
        Object.entries(tools).map(([name, tool]) => [name, durableTool(name, tool as Tool, this)])
      )
    return { ...given, ...own }
  }

  /** Like a step, it causes no unhandled rejection, which would end the worker if a handler forgot an `await`. */
  generate<Given extends object, Result>(given: Given, call: (given: Given) => Promise<Result>): Promise<Result> {
    const run = async (): Promise<Result> => call(this.#withoutOwnSignal(given))
    return handled(run().finally(() => this.throwIfFailed()))
  }

  /** Adds the transform that makes a stream throw. It comes first, so that no other one can drop an error. */
  streamOptions<Given extends object>(given: Given): Given {
    const guard: StreamTextTransform<ToolSet> = () =>
      new TransformStream({
        transform: (part, controller) => {
          if (part.type === 'error') throw part.error
          if (part.type === 'abort') throw this.#signal?.reason ?? new DOMException(part.reason, 'AbortError')
          if (part.type === 'finish-step') this.throwIfFailed()
          controller.enqueue(part)
        }
      })
    const transforms = [guard, (given as CallOptions).experimental_transform ?? []].flat()
    return { ...this.#withoutOwnSignal(given), experimental_transform: transforms }
  }

  /** The steps follow `ctx.signal` anyway. Given to the SDK, it would show a handover to the handler. */
  #withoutOwnSignal<Given extends object>(given: Given): Given {
    return (given as CallOptions).abortSignal === this.ctx.signal ? { ...given, abortSignal: undefined } : given
  }
}

/** Makes `consumeStream()` reject with the stream's error, unless it is given an `onError`. No promise is unhandled. */
export function withThrowingConsumer<Result extends Pick<StreamTextResult<ToolSet, never, never>, 'consumeStream'>>(
  result: Result
): Result {
  const consume = result.consumeStream.bind(result)
  // The result's getters call it too, and do not await it.
  result.consumeStream = (options) =>
    handled(new Promise((resolve, reject) => consume({ onError: options?.onError ?? reject }).then(resolve, reject)))
  for (const [key, { get }] of Object.entries(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(result)))) {
    const quietly = (value: unknown): unknown => (value instanceof Promise ? handled(value) : value)
    if (get !== undefined) Object.defineProperty(result, key, { get: () => quietly(get.call(result)) })
  }
  return result
}
