/** Runs each callback of an SDK call once, although a replay goes through the rounds of an unfinished call again. */

import type { Tool } from 'ai'
import { fieldAt } from '../../protocols/error-fields.ts'
import { MeshError, propertyOf, toRemoteShape } from '../../protocols/errors.ts'
import { transientOf } from '../delivery/transient-error.ts'
import { AI_FACTS, type AiFacts, type UnitHost } from '../messaging/step.ts'
import { digest } from './digest.ts'
import type { ResultPart, StreamPart } from './sdk-types.ts'

type Callback = (event: unknown) => unknown

export interface CallbackHost {
  readonly unit: UnitHost
  /** The number of the current round, from 0. */
  readonly round: number
  readonly hasFailed: boolean
  /** Whether the model is being asked for this round, instead of its answer being replayed. */
  isAsked(round: number): boolean
  /** A step within the unit, which a stop does not end. */
  step(name: string, work: () => unknown, options: object): Promise<unknown>
  fail(error: unknown): void
}

const CALLBACK = /^(experimental_)?on[A-Z]/
/** Each failure is a new one, because a retry does not replay it. */
const FOR_FAILURES: ReadonlySet<string> = new Set(['onError', 'onStepError', 'onAbort'])

/** For a callback's step. A budget that the last round has used up must not keep its answer from being saved. */
export function optionsOf(callback: string): object {
  return {
    [AI_FACTS]: { isFree: true, followsTools: callback === 'onEnd' || callback === 'onFinish' } satisfies AiFacts
  }
}

/**
 * A callback is a step. Those that get an answer while it arrives are not, because a replay has that answer only after its
 * step. They are left out if the answer is replayed.
 */
export class Callbacks {
  /** The number of running callbacks that a replay leaves out. */
  arriving = 0
  readonly #host: CallbackHost
  readonly #wrapped = new WeakSet<object>()
  /** The round of the chunks that `onChunk` gets, and whether they are still the arriving ones. */
  #chunkRound = -1
  #isArriving = false
  /** The tool calls of the latest answer that began after its first one, and so reach the SDK only once it is stored. */
  #lateCalls = new Set<unknown>()

  constructor(host: CallbackHost) {
    this.#host = host
  }

  /** The SDK is about to get these parts of a stored answer. */
  onStored(parts: readonly StreamPart[]): void {
    const first = parts.findIndex((part) => part.type === 'tool-call' && !part.providerExecuted)
    const late = first < 0 ? [] : parts.slice(first)
    this.#lateCalls = new Set(late.flatMap((part) => (part.type === 'tool-input-start' ? part.id : [])))
  }

  /** The callbacks among the settings. */
  of(settings: object): object {
    const callbacks = Object.entries(settings).flatMap(([key, given]: [string, unknown]) => {
      if (!CALLBACK.test(key) || typeof given !== 'function' || this.#wrapped.has(given)) return []
      const wrapped = this.#wrap(key, given as Callback)
      this.#wrapped.add(wrapped)
      return [[key, wrapped]]
    })
    return Object.fromEntries(callbacks)
  }

  /** The callbacks of a tool. The SDK does not swallow their errors. */
  ofTool(tool: Tool, isStream: boolean): object {
    const host = this.#host
    const callbacks = (['onInputStart', 'onInputDelta', 'onInputAvailable'] as const).flatMap((key) => {
      const given = tool?.[key]?.bind(tool) as Callback | undefined
      if (given === undefined || host.unit.step === undefined) return []
      const mayArrive = isStream && (key !== 'onInputAvailable' || tool.type === 'provider')
      const wrapped: Callback = (event) =>
        mayArrive && !this.#lateCalls.has(propertyOf(event, 'toolCallId'))
          ? this.#ifAsked(host.round, () => given(event))
          : this.#step(key, event, () => given(event))
      return [[key, wrapped]]
    })
    return Object.fromEntries(callbacks)
  }

  #wrap(key: string, given: Callback): Callback {
    const host = this.#host
    // The SDK does not await it.
    if (key === 'onWarning') return (event) => given(event)
    if (FOR_FAILURES.has(key) && host.unit.isOnlyReplayed) return () => {}
    if (FOR_FAILURES.has(key) || host.unit.step === undefined) return (event) => this.#call(key, given, event)
    if (key === 'onChunk') return (event) => this.#onChunk(given, event as { chunk: ResultPart })
    return (event) => this.#callOnce(key, given, event)
  }

  #onChunk(given: Callback, event: { chunk: ResultPart }): unknown {
    const { chunk } = event
    if (chunk.type === 'start-step') [this.#chunkRound, this.#isArriving] = [this.#chunkRound + 1, true]
    if (chunk.type === 'finish-step' || (chunk.type === 'tool-call' && !chunk.providerExecuted))
      this.#isArriving = false
    const isUnstored = chunk.type === 'error' || chunk.type === 'abort' || propertyOf(chunk, 'preliminary') === true
    if (!isUnstored && !this.#isArriving) return this.#callOnce(`onChunk ${chunk.type}`, given, event)
    const call = (): unknown => this.#call('onChunk', given, event)
    return isUnstored ? call() : this.#ifAsked(this.#chunkRound, call)
  }

  async #ifAsked(round: number, call: () => unknown): Promise<void> {
    if (!this.#host.isAsked(round)) return
    this.arriving++
    try {
      await this.#host.unit.step!.run(call)
    } finally {
      this.arriving--
    }
  }

  async #callOnce(name: string, given: Callback, event: unknown): Promise<void> {
    const host = this.#host
    await this.#step(name, event, () => this.#swallowing(name, given, event)).catch((error: unknown) =>
      host.fail(error)
    )
  }

  /** After a failure the event may show an error that the retry will not have, so the callback is left to that retry. */
  async #step(name: string, event: unknown, work: () => unknown): Promise<void> {
    const host = this.#host
    // Parallel tools may end in another order after a retry.
    const id = ['toolCallId', 'toolCall.toolCallId', 'chunk.toolCallId']
      .map((path) => fieldAt(event, path))
      .find(Boolean)
    if (!host.hasFailed)
      await host.step(id ? `${name} ${digest(id)}` : name, async () => void (await work()), optionsOf(name))
  }

  #call(name: string, given: Callback, event: unknown): Promise<unknown> {
    return this.#swallowing(name, given, event).catch((error: unknown) => this.#host.fail(error))
  }

  /** The SDK ignores a callback's errors. That of a step, or one that a retry may not meet again, fails the call instead. */
  async #swallowing(name: string, given: Callback, event: unknown): Promise<unknown> {
    const { step, report } = this.#host.unit
    try {
      return await given(event)
    } catch (error) {
      if (step?.hasThrown(error) || transientOf(error, Date.now()) !== undefined) throw error
      const message = `The callback ${name} has thrown, and the AI SDK ignores that. ${toRemoteShape(error).message}`
      return report(new MeshError('ERR_HANDLER', message))
    }
  }
}
