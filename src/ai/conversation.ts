import type { StreamTextTransform, Tool, ToolSet } from 'ai'
import { propertyOf } from '../../protocols/errors.ts'
import { handled } from '../base/deadline.ts'
import { AI_FACTS, type AiFacts, type StepContext, type UnitHost } from '../messaging/step.ts'
import { type CallbackHost, Callbacks } from './callbacks.ts'
import { digest } from './digest.ts'
import { durableModel, type ModelHost, type StepSettings } from './model.ts'
import type { PartLog } from './part-log.ts'
import type { ResultPart, Settings } from './sdk-types.ts'
import { durableTool, type ToolHost } from './tool.ts'
import type { DurableContext, DurableOptions } from './types.ts'

/** How long a tool waits for a transform that may have dropped its call, and a failed call for its aborted steps. */
const PATIENCE_MS = 1_000

/**
 * The SDK's side of a unit: it changes the settings of one call, so that its rounds, tools and callbacks are steps.
 *
 * Invariant: if one of those steps fails, the caller gets that error. The SDK would show a tool's error to the model, and
 * would end a stream as if it were complete.
 */
export class Conversation implements ModelHost, ToolHost, CallbackHost {
  readonly ctx: DurableContext
  readonly options: DurableOptions
  readonly unit: UnitHost
  readonly callbacks: Callbacks = new Callbacks(this)
  round = 0
  /** A round, tool or callback has had its stored value instead of running. */
  hasReplayed = false
  /** The `output` that the SDK has been given, and the text of the latest answer for it. */
  output: Settings['output']
  outputText: string | undefined
  readonly #log: PartLog | undefined
  /** A stop ends the steps at once, and the SDK only once it has replayed what clients have seen. */
  readonly #stop = new AbortController()
  readonly #abort = new AbortController()
  /** No round or tool has run in this attempt. */
  #isReplaying = true
  /** The rounds and tools that are in progress. */
  readonly #open = new Set<Promise<unknown>>()
  /** The ids of this round's tool calls that have their results, and the waits of those that a transform delays. */
  readonly finishedTools: string[] = []
  readonly #gated: Promise<void>[] = []
  readonly #asked = new Set<number>()
  /** The id of a tool call for each value that it has yielded, until the guard has passed that on. */
  readonly yielded: string[] = []
  /** The idempotency key of the latest answer's step. */
  #key: string | undefined
  #calls = 0
  /** The ids that the SDK has generated in this round. */
  #ids = 0
  /** The SDK's own signal, which includes its timeouts. */
  #signal: AbortSignal | undefined
  #hasTransforms = false
  #failure: { readonly error: unknown } | undefined

  /** A stream has a `log`. */
  constructor(ctx: DurableContext, options: DurableOptions, unit: UnitHost, log: PartLog | undefined) {
    this.ctx = ctx
    this.options = options
    this.unit = unit
    this.#log = log
  }

  get isFlat(): boolean {
    return this.unit.step === undefined
  }

  get origin(): string | undefined {
    return this.#key ?? (this.isFlat ? this.options.name : '')
  }

  /** Aborted when the call is stopped or has failed. */
  get signal(): AbortSignal {
    return this.#stop.signal
  }

  stop(reason: unknown): void {
    this.#stop.abort(reason)
    if (!this.#isReplaying) this.#abortSdk()
  }

  #abortSdk(): void {
    this.#log?.hold()
    this.#abort.abort(this.signal.reason)
  }

  calling(signal: AbortSignal | undefined): number {
    this.#signal = signal
    this.#ids = this.finishedTools.length = this.#gated.length = 0
    return this.#calls++
  }

  asking(): void {
    this.#asked.add(this.round)
    this.callbacks.onStored([])
  }

  isAsked(round: number): boolean {
    return this.#asked.has(round)
  }

  answered(key: string, outputText: string | undefined): void {
    this.#key = key
    this.outputText = outputText
  }

  fail(error: unknown): void {
    // A stop must not hide the failure of `onAbort`.
    if (this.#failure === undefined || this.#failure.error === this.signal.reason) this.#failure = { error }
  }

  get hasFailed(): boolean {
    return this.#failure !== undefined
  }

  throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  // ---- steps -------------------------------------------------------------------------------------------------------

  async step<T>(name: string, work: (context: Required<StepContext>) => T, options: object): Promise<unknown> {
    let hasRun = false
    const run = (context: Required<StepContext>): T => {
      hasRun = true
      return work(context)
    }
    const begin = (): Promise<unknown> => this.ctx.step(name, run, options)
    // A stream may call back in the asynchronous context of any of its ends.
    const value = await (this.unit.step?.run(begin) ?? begin())
    this.hasReplayed ||= !hasRun
    return value
  }

  async paidStep<T>(
    name: string,
    work: (context: Required<StepContext>) => T,
    settings: StepSettings
  ): Promise<Awaited<T>> {
    const { uses, ...facts } = settings
    // Without a reader the SDK would not get this far.
    if (this.#key !== undefined && this.#log?.isAbandoned)
      this.stop(new DOMException('The stream was cancelled.', 'AbortError'))
    this.throwIfFailed()
    this.#abort.signal.throwIfAborted()
    const run = (context: Required<StepContext>): T => {
      this.signal.throwIfAborted()
      this.#isReplaying = false
      return work(context)
    }
    const call = this.step(name, run, { uses, [AI_FACTS]: { ...facts, stop: this.signal } satisfies AiFacts })
    this.#open.add(call)
    try {
      return (await call.finally(() => this.#open.delete(call))) as Awaited<T>
    } catch (error) {
      if (this.signal.aborted && !this.#abort.signal.aborted) await this.#endReplay()
      throw error
    }
  }

  /** The stopped call has come to its first step without a value. Parallel tools may still have theirs. */
  async #endReplay(): Promise<void> {
    await Promise.all(this.#gated)
    await Promise.allSettled(this.#open)
    await this.#whenLogged(() => this.finishedTools.every((id) => this.#hasLogged(id, 'tool-result', 'tool-error')))
    this.#abortSdk()
  }

  /**
   * A tool waits until the transforms have passed its call on. A replay suppresses the handler's progress up to its wait,
   * so what a slow transform still held would be lost or repeated.
   */
  whenShown(toolCallId: string): Promise<void> | undefined {
    if (!this.#hasTransforms || this.#key === undefined) return undefined
    const shown = this.#whenLogged(() => this.#hasLogged(toolCallId, 'tool-call'))
    this.#gated.push(shown)
    return shown
  }

  async #whenLogged(isDone: () => boolean): Promise<void> {
    const log = this.#log
    while (log !== undefined && !isDone() && !this.#abort.signal.aborted && (await isInTime(log.changed())));
  }

  /** Whether the current round has such a part. */
  #hasLogged(toolCallId: string, ...types: string[]): boolean {
    const isMatch = (part: ResultPart): boolean =>
      types.includes(part.type) && propertyOf(part, 'toolCallId') === toolCallId
    const last = this.#log!.parts.findLast((part) => part.type === 'finish-step' || isMatch(part))
    return last !== undefined && last.type !== 'finish-step'
  }

  /** Ends the steps that are left. Their errors are stored before that of the unit, whose retry then runs them again. */
  async end(error: unknown): Promise<void> {
    this.#failure ??= { error }
    this.#stop.abort(error)
    this.#abort.abort(error)
    if (this.#open.size > 0) await isInTime(Promise.allSettled(this.#open))
  }

  // ---- settings ----------------------------------------------------------------------------------------------------

  /** Makes the model and the tools durable. The model is wrapped last, because `prepareStep` may choose another one. */
  settings<Given extends object>(given: Given): Given {
    const { tools, output, prepareStep, maxRetries, _internal } = given as Settings
    const own: Partial<Settings> = {
      // The job has its own retries, which free the slot and wait for any `Retry-After`.
      maxRetries: maxRetries ?? 0,
      prepareStep: async (round) => {
        this.throwIfFailed()
        this.round = round.stepNumber
        const prepared = await prepareStep?.(round)
        return { ...prepared, model: durableModel(prepared?.model ?? round.model, output, this) }
      },
      // A handler may wait for a notification that is named after the id of an approval.
      _internal: { generateId: () => `aitxt-${digest(this.#key, this.#ids++)}`, ..._internal }
    }
    // No request is sent, and the link of a file may have expired.
    if (this.#onlySeeksUndo)
      own.experimental_download = async (files) => files.map(() => ({ data: new Uint8Array(), mediaType: undefined }))
    if (tools)
      own.tools = Object.fromEntries(
        Object.entries(tools).map(([name, tool]) => [name, this.#tool(name, tool as Tool)])
      )
    this.output = output
    return { ...given, ...this.callbacks.of(given), ...own }
  }

  /** The options that an agent takes with each call. */
  callOptions<Given extends object>(given: Given): Given {
    const own: Partial<Settings> = { abortSignal: this.#abort.signal }
    const transforms = this.#onlySeeksUndo ? [] : [(given as Settings).experimental_transform ?? []].flat()
    this.#hasTransforms = transforms.length > 0
    // The guard comes first, so that no other transform can drop an error.
    if (this.#log !== undefined) own.experimental_transform = [this.#guard, ...transforms]
    return { ...given, ...this.callbacks.of(given), ...own }
  }

  get #onlySeeksUndo(): boolean {
    return this.unit.isOnlyReplayed && !this.isFlat
  }

  #tool(name: string, tool: Tool): Tool {
    return durableTool(name, tool, this, this.callbacks.ofTool(tool, this.#log !== undefined))
  }

  readonly #guard: StreamTextTransform<ToolSet> = () =>
    new TransformStream({
      transform: (part, controller) => {
        if (part.type === 'error') throw part.error
        if (part.type === 'abort' && !this.#abort.signal.aborted)
          throw this.#signal?.reason ?? new DOMException(part.reason, 'AbortError')
        if (part.type === 'finish-step' && !this.signal.aborted) this.throwIfFailed()
        if (part.type === 'tool-result' && part.preliminary && !part.providerExecuted) {
          // The SDK also takes the stored result of a generator for one of its values.
          if (!this.yielded.includes(part.toolCallId)) return
          this.yielded.splice(this.yielded.indexOf(part.toolCallId), 1)
        }
        controller.enqueue(part)
      }
    })
}

/** Resolves with whether the promise has settled within `PATIENCE_MS`. */
function isInTime(promise: Promise<unknown>): Promise<boolean> {
  const { promise: verdict, resolve } = Promise.withResolvers<boolean>()
  const timer = setTimeout(resolve, PATIENCE_MS, false)
  void handled(promise.finally(() => resolve(true)))
  return verdict.finally(() => clearTimeout(timer))
}
