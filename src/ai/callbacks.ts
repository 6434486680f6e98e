/** Runs each callback of an SDK call once, although a replay goes through the rounds of an unfinished call again. */

import type { Tool } from 'ai'
import { MeshError, propertyOf, toRemoteShape } from '../../protocols/errors.ts'
import { transientOf } from '../delivery/transient-error.ts'
import type { UnitHost } from '../messaging/step.ts'
import type { ResultPart } from './sdk-types.ts'

type Callback = (event: unknown) => unknown

export interface CallbackHost {
  readonly unit: UnitHost
  /** The number of the current round, from 0. */
  readonly round: number
  readonly hasEnded: boolean
  /** Whether the model is being asked for this round, instead of its answer being replayed. */
  isAsked(round: number): boolean
  /** A step within the unit, which a stop does not end. */
  step(name: string, work: () => unknown): Promise<unknown>
  fail(error: unknown): void
}

const CALLBACK = /^(experimental_)?on[A-Z]/
/** Each failure is a new one, because a retry does not replay it. */
const FOR_FAILURES: ReadonlySet<string> = new Set(['onError', 'onStepError', 'onAbort'])

/**
 * A callback is a step. Those that get an answer while it arrives are not, because a replay has that answer only after its
 * step. They are left out if the answer is replayed.
 */
export class Callbacks {
  readonly #host: CallbackHost
  readonly #wrapped = new WeakSet<object>()
  /** The round of the chunks that `onChunk` gets, and whether they are still the arriving ones. */
  #chunkRound = -1
  #isArriving = false

  constructor(host: CallbackHost) {
    this.#host = host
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
      const isArriving = isStream && (key !== 'onInputAvailable' || tool.type === 'provider')
      const wrapped: Callback = (event) =>
        isArriving ? host.isAsked(host.round) && given(event) : host.step(key, async () => void (await given(event)))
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
    return (isUnstored || this.#host.isAsked(this.#chunkRound)) && this.#call('onChunk', given, event)
  }

  async #callOnce(name: string, given: Callback, event: unknown): Promise<void> {
    const host = this.#host
    const work = async (): Promise<void> => void (await this.#swallowing(name, given, event))
    await (host.hasEnded ? work() : host.step(name, work)).catch((error: unknown) => host.fail(error))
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
